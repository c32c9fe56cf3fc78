"""Experiments written in Python: the sections of an experiment file, which may contain your own objects."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

from testbed.errors import UserError
from testbed.scripting.source_export import file_of

if TYPE_CHECKING:
    from testbed.spec.parsing.yaml_loader import Document

Section: TypeAlias = Mapping[str, Any]
HEAD = "# Written by testbed.Experiment.\n"


class Experiment:
    """A comparison of algorithms, as an experiment file describes it.

    Every argument is a section of such a file, with the same keys, units and checks:

        class MyIdea(tb.Algorithm): ...

        experiment = tb.Experiment(
            "first-try",
            network={"preset": "star", "workers": 4, "links": {"rate": "10 Mbit/s", "delay": "20 ms"}},
            workload={"data": "digits", "model": "mlp", "batch": 32, "lr": 0.1},
            compute={"step": "20 ms"},
            algorithms=["fedavg", {"use": MyIdea, "beta": 0.9}],
            horizon={"time": "60 s", "evaluate_every": "2 s", "target": "80 %"},
        )
        results = tb.run(experiment, engine="sim")

    Classes of algorithms, and functions that return data or a model, can be used instead of the names of their files.
    """

    def __init__(
        self,
        name: str,
        *,
        network: Section | str,
        workload: Section,
        compute: Section,
        algorithms: Sequence[Any],
        horizon: Section,
        **further: Any,
    ) -> None:
        """`name` is also the name of the results folder; `further` are other sections, like seeds, tune or matrix."""
        sections = {
            "network": network, "workload": workload, "compute": compute, "algorithms": algorithms, "horizon": horizon,
        }  # fmt: skip
        self.name, self.sections = name, {**sections, **further}

    def document(self) -> Document:
        """Return the equivalent experiment file. UserError if an object cannot be written to one."""
        return document_of({"name": self.name, **self.sections})

    def write(self, file: Path | str) -> Path:
        """Write the experiment into a file for `testbed run`, with the paths of the files of your own objects.

        Only files written by this method are replaced.
        """
        from ruamel.yaml import YAML

        file = Path(file)
        if file.is_file() and not file.read_bytes().startswith(HEAD.encode()):
            raise UserError(f"{file} exists already, and was not written by testbed.Experiment; use another name")
        content = self.document().value
        yaml = YAML()
        yaml.default_flow_style = None
        with file.open("w", encoding="utf-8") as text:
            text.write(HEAD)
            yaml.dump(content, text)
        return file

    def __repr__(self) -> str:
        return f"<testbed.Experiment {self.name}: {', '.join(self.sections)}>"


def document_of(sections: Section) -> Document:
    """Return the experiment file with these sections. UserError if an object cannot be written to one."""
    from testbed.spec.parsing.yaml_loader import Document

    try:
        return Document(str(sections.get("name", "")), _plain(sections))
    except RecursionError:
        raise UserError("a section of the experiment contains itself") from None


def _plain(value: Any) -> Any:
    """Convert a value to what YAML can hold: strings, numbers, lists, and mappings with strings as keys."""
    if isinstance(value, Mapping):
        return {_key(key): _plain(item) for key, item in value.items()}
    if isinstance(value, (str, bool, int, float)) or value is None:
        return value
    if isinstance(value, Path):
        return str(value)
    if hasattr(value, "tolist"):  # NumPy's numbers and arrays
        return value.tolist()
    if isinstance(value, (list, tuple, set, frozenset, range)):
        return [_plain(item) for item in value]
    return file_of(value)


def _key(key: Any) -> str:
    return key if isinstance(key, str) else str(_plain(key))
