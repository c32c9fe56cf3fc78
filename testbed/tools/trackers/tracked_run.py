"""Tracker-independent representation of a finished run: parameters, curves, results and artefacts."""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas as pd

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.curves import RUN_KEY, add_bytes_sent, add_progress, compute_scores
from testbed.analysis.measures.milestones import EPOCH_TIME, QUANTITIES
from testbed.analysis.measures.network_bytes import get_network_messages
from testbed.analysis.text.failures import format_stall
from testbed.record.caveat import select_caveats
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec
from testbed.spec.shown_settings import serialise_settings

CURVES = ("accuracy", "loss")
AXES = ("time", "samples", "rounds", "sent")
"""Available x-axes: virtual seconds, total samples, rounds and total bytes sent."""

Value = str | float | int | bool


@dataclass(frozen=True)
class TrackedRun:
    """A run of one algorithm with one seed."""

    experiment: str
    configuration: str
    """Matrix configuration, e.g. "rate=10 Mbit/s"; empty if there is no matrix."""
    algorithm: str
    seed: int
    end_time: float
    """Unix time at which the run finished."""
    parameters: dict[str, Value]
    """Flattened run spec, e.g. {"workload.lr": 0.1}."""
    curve: pd.DataFrame
    """One row per evaluation in chronological order, with the `AXES` columns and the recorded `CURVES` columns."""
    results: dict[str, float]
    """Final value of each curve and, if the target was reached, `time_to_target`, `bytes_to_target`, etc."""
    files: tuple[Path, ...]
    """The spec and, if it exists, the comparison figure."""

    @property
    def name(self) -> str:
        """Run name, unique within the experiment."""
        return " ".join(filter(None, [self.configuration, self.algorithm, f"seed={self.seed}"]))

    @property
    def start_time(self) -> float:
        """Unix time that represents virtual time 0, chosen so that the last point falls on `end_time`."""
        return self.end_time - (float(self.curve["time"].iloc[-1]) if len(self.curve) else 0.0)


def build_tracked_runs(
    experiment: str, values: Mapping[str, str], records: Results | Comparison, figure: Path
) -> Iterator[TrackedRun]:
    """Yield the finished runs of an experiment, or of the matrix configuration given by `values`."""
    comparison = Comparison.of(records)
    records = comparison.results
    curves, target_costs = _build_curves(records), comparison.milestones.set_index(["algorithm", "seed"])
    for run in records.done.to_dict("records"):
        label, seed, run_dir = run["algorithm"], run["seed"], RunDir(Path(run["path"]))
        rows = curves[(curves["algorithm"] == label) & (curves["seed"] == seed)]
        curve = rows.drop(columns=["algorithm", "seed"]).dropna(axis="columns", how="all").reset_index(drop=True)
        costs = target_costs.loc[(label, seed)]
        results = {f"{quantity}_to_target": float(costs[quantity]) for quantity in QUANTITIES}
        results |= {"time_per_epoch": float(costs[EPOCH_TIME])} if EPOCH_TIME in costs else {}
        results |= {f"final_{name}": float(curve[name].iloc[-1]) for name in list_curves(curve)}
        tags = {"degraded": run["degraded"]} if run["degraded"] else {}
        if caveats := select_caveats(comparison.caveats, label=label):
            tags["caveats"] = " ".join(f"{caveat}." for caveat in caveats)
        entry = comparison.incidents.get(label)
        if entry and (stall := entry.stalls.get(seed) or entry.partial_stalls.get(seed)):
            tags["stalled"] = format_stall(stall)
            results |= {} if stall.is_partial else {"stalled_at": stall.time}
        tags |= {f"matrix.{axis}": value for axis, value in values.items()}
        files = (run_dir.path / "spec.yaml", figure)
        yield TrackedRun(
            experiment, ", ".join(f"{axis}={value}" for axis, value in values.items()), label, seed, run_dir.end_time,
            {**tags, **flatten_spec(records.specs[label, seed])},
            curve, {name: value for name, value in results.items() if math.isfinite(value)},
            tuple(file for file in files if file.is_file()),
        )  # fmt: skip


def list_curves(curve: pd.DataFrame) -> list[str]:
    """Return the metrics in a run's curve."""
    return [name for name in curve.columns if name not in (*RUN_KEY, *AXES)]


def _build_curves(records: Results) -> pd.DataFrame:
    """Return the curves of all runs, with a column for each of `AXES`."""
    keys = [*CURVES, *(metric.key for run in records.specs.values() for metric in run.workload.metrics)]
    frames = {
        metric.name: compute_scores(records.metrics, metric=metric, score=records.horizon.score)
        for metric in map(METRICS.__getitem__, dict.fromkeys(keys))
        if metric.column in records.metrics
    }
    curves = pd.DataFrame({name: frame.set_index([*RUN_KEY, "time"])["score"] for name, frame in frames.items()})
    curves = curves.reset_index()
    runs = pd.MultiIndex.from_frame(curves[RUN_KEY])
    for name in frames:  # regression tasks have no accuracy, and programs may not report a loss
        recorded = pd.MultiIndex.from_frame(records.metrics.dropna(subset=[name])[RUN_KEY])
        curves[name] = curves[name].where(runs.isin(recorded))
    return add_bytes_sent(add_progress(curves, records.metrics), get_network_messages(records))


def flatten_spec(run: RunSpec) -> dict[str, Value]:
    """Flatten a run spec into dotted keys, omitting sites, links and events."""
    spec = {**serialise_settings(run), "workers": len(run.network.workers)}
    del spec["experiment"]
    spec["algorithm"].pop("traits", None)  # they are not settings
    if run.algorithm.programs:  # programs supply their own model and data
        del spec["workload"], spec["horizon"]["evaluate_every"]
    return dict(_flatten(spec, ""))


def _flatten(value: Any, prefix: str) -> Iterator[tuple[str, Value]]:
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _flatten(item, f"{prefix}.{key}" if prefix else str(key))
    elif isinstance(value, list):
        if value and not any(isinstance(item, (dict, list)) for item in value):
            yield prefix, ", ".join(map(str, value))
    elif value is not None and value != "":
        yield prefix, value
