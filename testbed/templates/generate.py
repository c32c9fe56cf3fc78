"""`testbed new`: create files to start from."""

from __future__ import annotations

import keyword
import logging
import re
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path

from testbed.errors import UserError
from testbed.node.algorithm_loader import algorithm_names
from testbed.paths import EXPERIMENTS, PROJECT
from testbed.spec.parsing.diagnostics import shown, unknown

log = logging.getLogger(__name__)
LONGEST_NAME = 30
"""characters, so that the lines with the name do not get too long."""
_NAME = re.compile(r"[a-z][a-z0-9_]*")
_CLASS = "StartingPoint"
_IMPORT = f"from testbed.templates.algorithm import Hyper, {_CLASS}\n"


class CannotStart(UserError):
    """The name or the place cannot be used; the message says why and what to do."""


@dataclass(frozen=True)
class Started:
    """The files that were written."""

    algorithm: Path
    test: Path
    entry: str
    """How an experiment file refers to the algorithm."""

    def advice(self) -> list[str]:
        """Return what was written, and what to do next."""
        beside = " beside it" if self.entry.startswith("./") else ""
        return [
            f"wrote {self.algorithm}",
            f"wrote {self.test}",
            f"in an experiment file{beside}:  algorithms: [{self.entry}]",
            f"its test:  pytest {self.test}",
        ]


def start_algorithm(name: str, here: Path, folder: Path | None = None, project: Path = PROJECT) -> Started:
    """Write both files: into the project if `here` is inside its checkout, else into `folder` or `here`.

    CannotStart, with nothing written, if the name cannot be used or a file exists already.
    """
    _refuse_name(name)
    checkout = (project / "tests" / "sim").is_dir()
    own = here.resolve().is_relative_to(project) if folder is None else folder.resolve() == project / "algorithms"
    algorithm, checks = _template("algorithm"), _template("algorithm_checks")
    kind = _class_name(name, algorithm + checks)
    if checkout and own:
        started = Started(project / "algorithms" / f"{name}.py", project / "tests" / "sim" / f"test_{name}.py", name)
        checks = _importing(checks, name, kind)
    else:
        place = here if folder is None else folder
        started = Started(place / f"{name}.py", place / f"test_{name}.py", f"./{name}.py")
        checks = _loading(checks, name)
    texts = {started.algorithm: algorithm, started.test: checks}
    _write({path: text.replace(_CLASS, kind) for path, text in texts.items()}, "another --folder")
    return started


def start_experiment(file: Path, like: str) -> Path:
    """Copy one of the project's experiments into a new file and return its path. CannotStart if that is impossible.

    Where Fashion-MNIST is not installed, the digits take its place, which need no file.
    """
    from testbed.workload.datasets.registry import source

    known = {path.stem: path for path in EXPERIMENTS.glob("*.yaml") if "\nnetwork:" in path.read_text(encoding="utf-8")}
    known["template"] = Path(__file__).with_name("experiment.yaml")
    if like not in known:
        raise CannotStart(unknown(like, "an experiment of the project", known))
    if not file.name:
        raise CannotStart("the experiment needs the name of a file, like first.yaml")
    file = file if file.suffix else file.with_suffix(".yaml")
    text = known[like].read_text(encoding="utf-8").replace(f"experiments/{like}.yaml", str(file))
    missing = source("fashion-mnist").missing() if "fashion-mnist" in text else ""
    if missing:
        text = text.replace("fashion-mnist #", "digits        #").replace("fashion-mnist", "digits")
    _write({file: text})
    if missing:
        log.info("it trains on the digits: %s", missing)
    return file


def _refuse_name(name: str) -> None:
    if keyword.iskeyword(name):
        raise CannotStart(f'{shown(name)} cannot name an algorithm, as it is a Python keyword; take "{name}_idea"')
    if not _NAME.fullmatch(name) or len(name) > LONGEST_NAME:
        rule = f'use {LONGEST_NAME} characters or fewer: lowercase letters, digits and "_", beginning with a letter'
        raise CannotStart(f"{shown(name)} cannot name an algorithm; {rule}, like {_nearest_name(name)}")
    if name in algorithm_names():
        raise CannotStart(f"algorithms/{name}.py exists already; take another name")


def _nearest_name(name: str) -> str:
    """Return a similar name that can be used: the given one's words in lowercase, if that is one."""
    words = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name.removesuffix(".py")).lower()
    nearest = re.sub(r"[^a-z0-9]+", "_", words).strip("_")
    usable = _NAME.fullmatch(nearest) and len(nearest) <= LONGEST_NAME and not keyword.iskeyword(nearest)
    return nearest if usable and nearest not in algorithm_names() else "my_idea"


def _template(name: str) -> str:
    return files("testbed.templates").joinpath(f"{name}.py").read_text(encoding="utf-8")


def _class_name(name: str, texts: str) -> str:
    """Return `my_idea` as MyIdea, or as MyIdeaAlgorithm if that word already occurs in the texts."""
    kind = "".join(part.capitalize() for part in name.split("_"))
    return f"{kind}Algorithm" if re.search(rf"\b{kind}\b", texts) else kind


def _importing(checks: str, name: str, kind: str) -> str:
    """Return the test of an algorithm in `algorithms/`, with its imports in the order that the linter wants."""
    capitals_first = sorted(("Hyper", kind), key=lambda word: (not (word.isupper() and len(word) > 1), word))
    line = f"from algorithms.{name} import {', '.join(capitals_first)}\n"
    return checks.replace(_IMPORT, "").replace("from testbed.", f"{line}from testbed.", 1)


def _loading(checks: str, name: str) -> str:
    """Return the test of an algorithm in the same folder, which is loaded as an experiment loads it."""
    lines = (
        "from testbed.node.algorithm_loader import algorithm_of_file\n\n"
        f'{_CLASS} = algorithm_of_file(Path(__file__).with_name("{name}.py"))\n'
        f"Hyper = {_CLASS}.Hyper\n"
    )
    numpy = "import numpy as np\n"
    return checks.replace(_IMPORT, lines).replace(numpy, f"from pathlib import Path\n\n{numpy}", 1)


def _write(texts: dict[Path, str], remedy: str = "another folder") -> None:
    """Write all of the files, or none."""
    for path in texts:
        if path.exists():
            raise CannotStart(f"{path} exists already; take another name, or {remedy}")
    written: list[Path] = []
    try:
        for path, text in texts.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("x", encoding="utf-8") as file:
                written.append(path)
                file.write(text)
    except OSError as error:
        for path in written:
            path.unlink()
        raise CannotStart(f"{error.filename} cannot be written: {error.strerror}; take {remedy}") from None
