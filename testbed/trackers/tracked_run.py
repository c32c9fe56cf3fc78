"""A finished run as experiment trackers describe one: parameters, curves, results and files."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas as pd

from testbed.analysis.measures.curves import RUN, score_steps, with_payload, with_progress
from testbed.analysis.measures.milestones import EPOCH, QUANTITIES, milestones
from testbed.analysis.measures.network_bytes import crossing
from testbed.record.results import Results
from testbed.record.run_dir import RunFolder
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain

CURVES = ("accuracy", "loss")
AXES = ("time", "samples", "rounds", "sent")
"""What a curve can be drawn over: virtual seconds, samples of all workers, rounds, bytes sent by all nodes."""

Value = str | float | int | bool


@dataclass(frozen=True)
class TrackedRun:
    """One algorithm with one seed."""

    experiment: str
    part: str
    """Which combination of a matrix, like "rate=10 Mbit/s"; empty without one."""
    algorithm: str
    seed: int
    ended: float
    """seconds since 1970."""
    parameters: dict[str, Value]
    """The settings of the frozen spec, like {"workload.lr": 0.1}."""
    curve: pd.DataFrame
    """A row for each evaluated model, in the order of time: AXES and CURVES, the latter only if recorded."""
    results: dict[str, float]
    """`time_to_target`, `bytes_to_target`, ... of a run that reached it, and the last value of each curve."""
    files: tuple[Path, ...]
    """The spec, and the figure of the comparison if it was drawn."""

    @property
    def name(self) -> str:
        """Unique within the experiment."""
        return " ".join(filter(None, [self.part, self.algorithm, f"seed={self.seed}"]))

    @property
    def began(self) -> float:
        """Seconds since 1970 that stand for virtual time 0, such that the last point is at the end of the run."""
        return self.ended - (float(self.curve["time"].iloc[-1]) if len(self.curve) else 0.0)


def tracked_runs(experiment: str, values: Mapping[str, str], found: Results, figure: Path) -> Iterator[TrackedRun]:
    """Yield the finished runs of an experiment, or of the combination of a matrix that has these `values`."""
    curves = _curves(found)
    reached = milestones(found).set_index(["algorithm", "seed"])
    for run in found.done.to_dict("records"):
        label, seed, folder = run["algorithm"], run["seed"], RunFolder(Path(run["path"]))
        mine = curves[(curves["algorithm"] == label) & (curves["seed"] == seed)]
        curve = mine.drop(columns=["algorithm", "seed"]).dropna(axis="columns", how="all").reset_index(drop=True)
        taken = reached.loc[(label, seed)]
        results = {f"{quantity}_to_target": float(taken[quantity]) for quantity in QUANTITIES}
        results |= {"time_per_epoch": float(taken[EPOCH])} if EPOCH in taken else {}
        results |= {f"final_{name}": float(curve[name].iloc[-1]) for name in CURVES if name in curve}
        marks = {"degraded": run["degraded"]} if run["degraded"] else {}
        marks |= {f"matrix.{axis}": value for axis, value in values.items()}
        files = (folder.path / "spec.yaml", figure)
        yield TrackedRun(
            experiment, ", ".join(f"{axis}={value}" for axis, value in values.items()), label, seed, folder.ended,
            {**marks, **parameters(found.specs[label, seed])},
            curve, {name: value for name, value in results.items() if math.isfinite(value)},
            tuple(file for file in files if file.is_file()),
        )  # fmt: skip


def _curves(found: Results) -> pd.DataFrame:
    """The curves of all runs, each over all AXES."""
    accuracy, loss = (
        score_steps(found.metrics, metric=METRICS[name], score=found.horizon.score).rename(columns={"score": name})
        for name in CURVES
    )
    both = accuracy.merge(loss, on=["algorithm", "seed", "time"])
    runs = pd.MultiIndex.from_frame(both[RUN])
    for name in CURVES:  # a regression has no accuracy, and a program may print no loss
        both[name] = both[name].where(runs.isin(pd.MultiIndex.from_frame(found.metrics.dropna(subset=[name])[RUN])))
    return with_payload(with_progress(both, found.metrics), crossing(found))


def parameters(run: RunSpec) -> dict[str, Value]:
    """The settings of a run by their place in its spec. Sites, links and events are left to the spec's file."""
    whole = {**to_plain(run), "workers": len(run.network.workers)}
    del whole["experiment"]
    if run.algorithm.programs:  # they bring their own model and data
        del whole["workload"], whole["horizon"]["evaluate_every"]
    return dict(_flattened(whole, ""))


def _flattened(value: Any, place: str) -> Iterator[tuple[str, Value]]:
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _flattened(item, f"{place}.{key}" if place else str(key))
    elif isinstance(value, list):
        if value and not any(isinstance(item, (dict, list)) for item in value):
            yield place, ", ".join(map(str, value))
    elif value is not None and value != "":
        yield place, value
