"""Calibration results: `calibration.json` in the folder of a simulated experiment.

results/<experiment>/calibration.json              every measured time on both engines
results/<experiment>/calibration/<engine>/<probe>/ the probes' own records
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.record.legacy import omit_new_defaults, translate_digest
from testbed.record.revisions import FLOW_MODEL
from testbed.spec.run import AlgorithmChoice, RunSpec, Torch
from testbed.spec.serialisation import from_plain, to_plain

FILE = "calibration.json"
PROBES = "calibration"
"""folder of the probes, beside the algorithms' folders."""


@dataclass(frozen=True)
class Compared:
    """One event's time on both engines, in seconds; None where the event never happened."""

    kind: str
    """target, worker or probe."""
    label: str
    """of the algorithm or the probe."""
    who: str
    """the node; empty for a time to target."""
    count: int
    """steps or messages until the event; 0 for a time to target."""
    sim: float | None
    virtual: float | None

    @property
    def error(self) -> float | None:
        """Relative error of the simulated time against the emulated one; None where either is missing."""
        if self.sim is None or self.virtual is None:
            return None
        if self.sim == self.virtual:
            return 0.0  # also where both are 0, which has no relative error
        return self.sim / self.virtual - 1 if self.virtual else float("inf")


@dataclass(frozen=True)
class Calibration:
    """The comparison of both engines with one seed."""

    experiment: str
    """name of the simulated experiment."""
    seed: int
    goal: str
    """The target as text: "80 %"."""
    settings: str
    """`settings_digest` of the runs: several if algorithms have learning rates of their own."""
    flow_model: str
    """Revision of the flow model; a source digest in files of versions up to 0.2.637."""
    rows: tuple[Compared, ...]

    @property
    def labels(self) -> list[str]:
        """The algorithms that were compared."""
        return list(dict.fromkeys(row.label for row in self.rows if row.kind != "probe"))

    def worst(self, kind: str, labels: Iterable[str] | None = None) -> Compared | None:
        """The row with the largest absolute error; a time that only one engine has counts as infinitely wrong."""
        chosen = set(self.labels if labels is None else labels)
        rows = [row for row in self.rows if row.kind == kind and (kind == "probe" or row.label in chosen)]
        rows = [row for row in rows if (row.sim, row.virtual) != (None, None)]
        return max(rows, key=lambda row: float("inf") if row.error is None else abs(row.error), default=None)

    def doubt(self, runs: Iterable[RunSpec], flow_models: Iterable[str]) -> str:
        """Why this calibration does not apply to the given runs; empty if it does."""
        if any(settings_digest(run) not in self.settings.split() for run in runs):
            return "the calibration was made with other settings"
        if len({translate_digest(FLOW_MODEL, model) for model in (self.flow_model, *flow_models)}) > 1:
            return "the calibration was made with another version of the model"
        missing = sorted({run.algorithm.label for run in runs} - set(self.labels))
        return f"the calibration does not cover {', '.join(missing)}" if missing else ""


def settings_digest(run: RunSpec) -> str:
    """SHA-256 of the settings that all runs of an experiment share, whatever the engine."""
    shared = replace(run, experiment="", algorithm=AlgorithmChoice("", ""), seed=0, engine="", torch=Torch())
    shared = replace(shared, workload=replace(run.workload, payload_shapes=None))  # derived from the payload
    return hashlib.sha256(json.dumps(omit_new_defaults(shared), sort_keys=True).encode()).hexdigest()


def write_calibration(folder: Path, calibration: Calibration) -> Path:
    """Write to the folder of the simulated experiment and return the file's path."""
    path = folder / FILE
    path.write_text(json.dumps(to_plain(calibration), indent=1) + "\n")
    return path


def read_calibration(folder: Path) -> Calibration | None:
    """Read an experiment's calibration; None if there is none, ValueError if it is damaged or of another version."""
    path = folder / FILE
    if not path.exists():
        return None
    try:
        calibration = from_plain(Calibration, json.loads(path.read_text()))
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ValueError(f"{path} is damaged or of another version ({error})") from None
    assert isinstance(calibration, Calibration)
    return calibration
