"""The summaries of finished experiments, from which the manual's tables are generated.

A summary is a JSON file with the statistics of every configuration, the selected hyperparameters, and the version of
the testbed that produced them.
"""

import json
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from pydantic import ConfigDict, TypeAdapter

from testbed.analysis.sweep import SweepSummary
from testbed.errors import UserError
from testbed.system.atomic_write import write_atomically

DIGITS = 7
"""Significant digits of stored numbers."""


@dataclass(frozen=True)
class Selection:
    """The best tuning trial of one algorithm in one configuration."""

    settings: Mapping[str, Any]
    time: float | None = None
    """Seconds to the validation target; None if the trial was stopped before it."""
    score: float | None = None
    """Final validation score; None if training diverged."""


@dataclass(frozen=True)
class Publication:
    """The summary of a finished experiment."""

    __pydantic_config__ = ConfigDict(ser_json_inf_nan="constants", extra="forbid")

    file: str
    """Experiment file, relative to the root directory."""
    engine: str
    """Engine of the runs."""
    num_runs: int
    num_trials: int
    versions: tuple[str, ...]
    """The versions of the testbed that ran them."""
    digests: Mapping[str, str]
    """Digest of the parsed settings of each configuration, by experiment name."""
    revisions: Mapping[str, int]
    """Revision of each component, which is the oldest one if the runs differ."""
    sweep: SweepSummary
    engine_option: str | None = None
    only: tuple[str, ...] = ()
    figure: str = ""
    """Path of the published copy of the experiment's figure, relative to the root directory."""
    selections: Mapping[str, Mapping[str, Selection]] = field(default_factory=dict)
    """Results of the search, by experiment name and algorithm."""
    settings: tuple[str, ...] = ()
    """Values that replace the file's, as given to `--set`."""
    kernel: str = ""
    """Digest of the patch and configuration of the runs' guest kernel; empty if there is none, or it is unknown."""
    trajectories: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """Digests of each run's tables, for a virtual experiment without a matrix."""
    software: str = ""
    """The kernel source, compiler and packages that gave these trajectories."""
    other_targets: Mapping[float, SweepSummary] = field(default_factory=dict)
    """The same runs, summarised for further targets."""

    @property
    def arguments(self) -> list[str]:
        """Arguments of `testbed run` that reproduce the experiment."""
        arguments = [self.file]
        if self.engine_option:
            arguments += ["--engine", self.engine_option]
        for setting in self.settings:
            arguments += ["--set", setting]
        for selection in self.only:
            arguments += ["--only", selection]
        return arguments

    @property
    def command(self) -> str:
        """Shell command that reproduces the experiment."""
        return shlex.join(["testbed", "run", *self.arguments])


@cache
def _get_adapter() -> TypeAdapter[Publication]:
    return TypeAdapter(Publication)


def write_publication(path: Path, publication: Publication) -> None:
    """Write a summary, with one line for each top-level key, configuration and search."""
    text = _get_adapter().dump_json(publication, exclude_defaults=True)
    content = json.loads(text, parse_float=lambda number: float(f"{float(number):.{DIGITS}g}"))
    write_atomically(path, _format_json(content, depth=3) + "\n")


def _format_json(value: Any, depth: int, indent: str = "") -> str:
    """Format the outer `depth` levels of nested containers with one item per line."""
    items = list(value.values()) if isinstance(value, dict) else value if isinstance(value, list) else []
    if not depth or not any(isinstance(item, dict | list) for item in items):
        return json.dumps(value, separators=(",", ":"))
    keys = [f"{json.dumps(key)}: " for key in value] if isinstance(value, dict) else [""] * len(items)
    lines = [
        f"{indent} {key}{_format_json(item, depth - 1, indent + ' ')}" for key, item in zip(keys, items, strict=True)
    ]
    opening, closing = "{}" if isinstance(value, dict) else "[]"
    return "\n".join([opening, ",\n".join(lines), indent + closing])


def read_publication(path: Path) -> Publication:
    """Read a summary.

    Raises:
        UserError: If the file is missing or invalid.
    """
    try:
        return _get_adapter().validate_python(json.loads(path.read_text()))
    except (OSError, ValueError) as error:
        raise UserError(f"{path} is not a valid summary; save it again ({error})") from None
