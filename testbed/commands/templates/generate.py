"""Generation of algorithm and experiment files for `testbed new`."""

import json
import keyword
import logging
import os
import re
from contextlib import suppress
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path

from testbed.commands.templates.builtin_copy import read_builtin, render_experiment, render_modules, render_test
from testbed.errors import UserError
from testbed.node.algorithm_loader import list_algorithm_names
from testbed.paths import PROJECT, format_command, list_custom_templates, list_templates
from testbed.spec.builtin_algorithms import resolve_algorithm_name
from testbed.spec.parsing.diagnostics import format_unknown, quote
from testbed.system.atomic_write import write_atomically
from testbed.workload.datasets.registry import get_dataset_info
lazy from testbed.commands.templates.schema import TITLE, build_schema
lazy from testbed.spec.loader.experiment_name import read_name

log = logging.getLogger(__name__)
MAX_NAME_LENGTH = 30
"""Maximum name length that keeps the generated code within the line length limit."""
LOOP_TEMPLATE = "pytorch"
SCHEMA_FILE = "experiment.schema.json"
SCHEMA_COMMENT = f"# yaml-language-server: $schema=./{SCHEMA_FILE}"
"""Line that makes an editor complete and check a file."""
_NAME = re.compile(r"[a-z][a-z0-9_]*")
_CLASS = "StartingPoint"
_IMPORT = re.compile(rf"from testbed\.commands\.templates\.\w+ import Hyper, {_CLASS}\n")


class TemplateError(UserError):
    """Invalid name or destination for a generated file."""


@dataclass(frozen=True)
class Scaffold:
    """Paths of a generated algorithm and its test."""

    algorithm: Path
    test: Path
    entry: str
    """Entry that selects the algorithm in an experiment file."""
    experiment: Path | None = None
    """Experiment that compares a copy with the built-in algorithm."""
    helpers: tuple[Path, ...] = ()
    """Modules that a copy imports."""

    def format_summary(self) -> list[str]:
        """Return output lines that list the generated files and the next steps."""
        if self.experiment is not None:
            return [
                *(f"wrote {path}" for path in (self.algorithm, *self.helpers, self.test, self.experiment)),
                f"compare it with the original:  {format_command('run', str(self.experiment))} --engine sim",
                f"run its test:  {format_command(str(self.test), program='pytest')}",
            ]
        location = " in the same directory" if self.entry.startswith("./") else ""
        return [
            f"wrote {self.algorithm}",
            f"wrote {self.test}",
            f"use it in an experiment file{location}:  algorithms: [{self.entry}]",
            f"run its tests:  {format_command(str(self.test), program='pytest')}",
        ]


def create_algorithm(
    name: str, cwd: Path, out_dir: Path | None = None, project: Path = PROJECT, *, uses_torch: bool = False
) -> Scaffold:
    """Generate an algorithm, with vectors or as a PyTorch loop, and its test file.

    The files are written to `out_dir`, or to `cwd` by default. Inside a source checkout, the default is `algorithms/`
    and `tests/sim/` instead.

    Raises:
        TemplateError: If the name is invalid or a file already exists. Nothing is written in that case.
    """
    _check_name(name)
    is_checkout = (project / "tests" / "sim").is_dir()
    in_tree = cwd.resolve().is_relative_to(project) if out_dir is None else out_dir.resolve() == project / "algorithms"
    template = "loop" if uses_torch else "algorithm"
    algorithm, tests = _read_template(template), _read_template(f"{template}_checks")
    class_name = _make_class_name(name, algorithm + tests)
    if is_checkout and in_tree:
        result = Scaffold(project / "algorithms" / f"{name}.py", project / "tests" / "sim" / f"test_{name}.py", name)
        tests = _import_from_package(tests, name, class_name)
    else:
        destination = cwd if out_dir is None else out_dir
        result = Scaffold(destination / f"{name}.py", destination / f"test_{name}.py", f"./{name}.py")
        tests = _import_from_file(tests, name)
    texts = {result.algorithm: algorithm, result.test: tests}
    _write({path: text.replace(_CLASS, class_name) for path, text in texts.items()}, "another --directory")
    return result


def copy_algorithm(name: str, template: str, out_dir: Path) -> Scaffold:
    """Copy the built-in algorithm `template` to `out_dir`, with a test and an experiment that compare the two.

    Raises:
        TemplateError: If a name is invalid or a file already exists. Nothing is written in that case.
    """
    _check_name(name)
    template = resolve_algorithm_name(template)
    if template not in list_algorithm_names():
        names = [LOOP_TEMPLATE, *list_algorithm_names()]
        raise TemplateError(f"--template: {format_unknown(template, 'a built-in algorithm', names)}")
    sources = render_modules(name, template, _make_class_name(name, read_builtin(template)))
    texts = {out_dir / f"{module}.py": source for module, source in sources.items()}
    algorithm, *helpers = texts
    test = out_dir / f"test_{name}.py"
    experiment = out_dir / f"{name}.yaml"
    texts[test] = render_test(name, template)
    texts[experiment] = render_experiment(name, template)
    _write(texts, "another --directory")
    return Scaffold(algorithm, test, f"./{name}.py", experiment, tuple(helpers))


def copy_experiment(file: Path, template: str) -> list[Path]:
    """Copy the built-in experiment `template` to `file`, with its inputs and the schema. Return the written files.

    If Fashion-MNIST is not installed, the copy uses the digits dataset, which needs no download.

    Raises:
        TemplateError: If the experiment is unknown or the file cannot be created.
    """
    custom = list_custom_templates()
    paths = list_templates() | custom
    if template not in paths:
        raise TemplateError(format_unknown(template, "a built-in experiment", paths))
    if not file.name:
        raise TemplateError("expected a file name such as demo.yaml")
    file = file if file.suffix else file.with_suffix(".yaml")
    text = paths[template].read_text(encoding="utf-8").replace(f"experiments/{template}.yaml", str(file))
    text = re.sub(r"^name: .*\n+", "", text, flags=re.MULTILINE)  # the copy has its own results
    text = re.sub(r"^fair: false.*\n", "", text, flags=re.MULTILINE)  # only a study must match its published runs
    error = get_dataset_info("fashion-mnist").check() if "fashion-mnist" in text else ""
    if error:
        text = text.replace("fashion-mnist #", "digits        #").replace("fashion-mnist", "digits")
    if not text.startswith(SCHEMA_COMMENT):
        text = f"{SCHEMA_COMMENT}\n{text}"
    inputs = _read_inputs(paths[template], file.parent) if template in custom else {}
    _write({file: text} | inputs)
    written = [file, *inputs]
    try:
        written.append(write_schema(file.with_name(SCHEMA_FILE)))
    except TemplateError as problem:  # the experiment is usable without it
        log.warning("%s", problem)
    if error:
        log.info("using the digits dataset instead: %s", error)
    return written


def _read_inputs(template: Path, directory: Path) -> dict[Path, str]:
    """Return the text of each file that a template refers to, by its destination in `directory`.

    Files that already have an identical copy there are omitted.
    """
    inputs = {}
    for name in re.findall(r" \./([\w.-]+)", template.read_text(encoding="utf-8")):
        path = template.parent / name
        sources = sorted(path.iterdir()) if path.is_dir() else [path]
        for source in sources:
            destination = directory / source.relative_to(template.parent)
            text = source.read_text(encoding="utf-8")
            with suppress(OSError, UnicodeDecodeError):
                if destination.read_text(encoding="utf-8") == text:
                    continue
            inputs[destination] = text
    return inputs


def write_schema(file: Path) -> Path:
    """Write the JSON Schema of experiment files, replacing an earlier version of it.

    Raises:
        TemplateError: If the file cannot be written, or has other contents.
    """
    try:
        if file.exists() and not (file.is_file() and f'"title": "{TITLE}"'.encode() in file.read_bytes()):
            raise TemplateError(f"{file} already exists and is not the schema; choose another name or move it")
        return write_atomically(file, json.dumps(build_schema(), indent=1) + "\n")
    except OSError as error:
        raise TemplateError(f"cannot write {file}: {error.strerror}; choose another directory") from None


def create_notebook(file: Path, experiment: str = "default") -> Path:
    """Write the analysis notebook for an experiment, and return its path.

    Args:
        file: Destination.
        experiment: Results directory or experiment file, relative to the working directory, or an experiment's name.

    Raises:
        TemplateError: If the experiment is unknown or the file cannot be created.
    """
    if not file.name:
        raise TemplateError("expected a file name such as analysis.ipynb")
    file = file if file.suffix == ".ipynb" else file.with_name(f"{file.name}.ipynb")
    home = file.parent.resolve()
    working_dir = home.parent if home.name == "results" else home  # as in the notebook's first cell
    path = _find_experiment(experiment)
    source = _guess_file(experiment)
    if os.path.isfile(source):
        source = os.path.relpath(source, working_dir)
    if path and path.is_dir() and path.resolve().parent == home:
        experiment = path.resolve().name
    elif path:
        experiment = os.path.relpath(path, working_dir)
    _write({file: render_notebook(experiment, source)})
    return file


def _guess_file(experiment: str) -> str:
    """Return the file or built-in name of an experiment. Results are not asked, as they may be someone else's."""
    if os.path.isfile(experiment):
        return experiment
    name = Path(experiment).name.removesuffix("-sim")
    is_builtin = name in list_templates() and not os.path.isfile(f"{name}.yaml")
    return name if is_builtin else f"{name}.yaml"


def _find_experiment(experiment: str) -> Path | None:
    """Return the results directory of an experiment, else its file, or None for a built-in one without results."""
    path, name = Path(experiment), experiment
    if os.path.isdir(experiment):
        return path
    if is_file := os.path.isfile(path):
        name = read_name(path)
    stored = {item.name: item for item in Path("results").glob("*/") if item.is_dir()}
    found = stored.get(name) or stored.get(f"{name}-sim") or (path if is_file else None)
    builtin = list_templates().keys() - {"template"}
    if found is None and name not in builtin:
        problem = format_unknown(experiment, "a file, a directory or an experiment", builtin | stored.keys())
        raise TemplateError(f"--experiment: {problem}")
    return found


def render_notebook(experiment: str = "default", file: str = "default") -> str:
    """Convert `notebook.txt`, in which a `# %%` line starts each cell, to a notebook without outputs."""
    source = files("testbed.commands.templates").joinpath("notebook.txt").read_text(encoding="utf-8")
    _, *parts = re.split(r"^# %%( \[markdown\])?\n", source, flags=re.MULTILINE)
    cells: list[dict[str, object]] = []
    for index, (is_markdown, text) in enumerate(zip(parts[::2], parts[1::2], strict=True)):
        text = text.strip()
        for name, value in (("EXPERIMENT", experiment), ("FILE", file)):
            text = text.replace(f'{name} = "default"', f"{name} = {json.dumps(value, ensure_ascii=False)}")
        kind: dict[str, object] = (
            {"cell_type": "markdown"} if is_markdown else {"cell_type": "code", "execution_count": None, "outputs": []}
        )
        cells.append({**kind, "id": f"cell-{index}", "metadata": {}, "source": text.splitlines(keepends=True)})
    kernel = {"display_name": "Python 3", "language": "python", "name": "python3"}
    notebook = {"cells": cells, "metadata": {"kernelspec": kernel}, "nbformat": 4, "nbformat_minor": 5}
    return json.dumps(notebook, indent=1, sort_keys=True) + "\n"


def _check_name(name: str) -> None:
    if keyword.iskeyword(name):
        raise TemplateError(f'invalid algorithm name {quote(name)}: reserved Python keyword; use e.g. "{name}_idea"')
    if not _NAME.fullmatch(name) or len(name) > MAX_NAME_LENGTH:
        rule = f'use up to {MAX_NAME_LENGTH} lower-case letters, digits and "_", starting with a letter'
        raise TemplateError(f"invalid algorithm name {quote(name)}; {rule}, e.g. {_suggest_name(name)}")
    if name in list_algorithm_names():
        raise TemplateError(f"algorithms/{name}.py already exists; choose another name")


def _suggest_name(name: str) -> str:
    """Return `name` in snake case if that is a valid, unused name, and "my_idea" otherwise."""
    snake_case = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name.removesuffix(".py")).lower()
    candidate = re.sub(r"[^a-z0-9]+", "_", snake_case).strip("_")
    usable = _NAME.fullmatch(candidate) and len(candidate) <= MAX_NAME_LENGTH and not keyword.iskeyword(candidate)
    return candidate if usable and candidate not in list_algorithm_names() else "my_idea"


def _read_template(name: str) -> str:
    return files("testbed.commands.templates").joinpath(f"{name}.py").read_text(encoding="utf-8")


def _make_class_name(name: str, texts: str) -> str:
    """Convert `my_idea` to MyIdea, or to MyIdeaAlgorithm if MyIdea would clash with a name in `texts`."""
    class_name = "".join(part.capitalize() for part in name.split("_"))
    return f"{class_name}Algorithm" if re.search(rf"\b{class_name}\b", texts) else class_name


def _import_from_package(tests: str, name: str, class_name: str) -> str:
    """Rewrite the test template to import from `algorithms/`, keeping the imports sorted."""
    imports = sorted(("Hyper", class_name), key=lambda word: (not (word.isupper() and len(word) > 1), word))
    line = f"from algorithms.{name} import {', '.join(imports)}\n"
    return _IMPORT.sub("", tests).replace("from testbed.", f"{line}from testbed.", 1)


def _import_from_file(tests: str, name: str) -> str:
    """Rewrite the test template to load the algorithm from a file in the same directory."""
    lines = f'\n{_CLASS} = load_algorithm(Path(__file__).with_name("{name}.py"))\nHyper = {_CLASS}.Hyper\n'
    tests = tests.replace("from testbed.", "from testbed import load_algorithm\nfrom testbed.", 1)
    numpy = "import numpy as np\n"
    return _IMPORT.sub(lines, tests).replace(numpy, f"from pathlib import Path\n\n{numpy}", 1)


def _write(texts: dict[Path, str], hint: str = "another directory") -> None:
    """Create all files, rolling back on failure."""
    for path in texts:
        if path.exists():
            raise TemplateError(f"{path} already exists; choose another name or {hint}")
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
        raise TemplateError(f"cannot write {error.filename}: {error.strerror}; choose {hint}") from None
