"""Selection of the emulated or simulated runs that predict the real ones: those with the same settings and code."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.analysis.comparison import Comparison
from testbed.engines.inputs import collect_user_inputs
from testbed.record.json_file import read_json
from testbed.record.provenance.collect import find_changed_keys, format_key
from testbed.record.results import Results, load_results
from testbed.record.run_dir import RunDir
from testbed.record.spec_diff import find_changes
from testbed.spec.engines import ENGINES, LOCAL_ENGINES
from testbed.spec.run import RunSpec

RunKey = tuple[str, int]


@dataclass(frozen=True)
class Pairing:
    """The runs of one configuration that exist both as a prediction and in reality."""

    configuration: str
    """Name of the cell of the matrix; empty without one."""
    engine: str
    """Engine of the prediction."""
    predicted: Comparison
    real: Comparison


def pair_runs(real: Results, results: Path, name: str, configuration: str) -> tuple[Pairing | None, list[str]]:
    """Pair real runs with those of one engine, and describe the stored runs that could not be used.

    The engine with the most pairs is chosen, and an emulator before the simulator.

    Args:
        real: The runs on real hosts.
        results: Root directory of all results.
        name: Name of the experiment, without an engine.
        configuration: Name of the cell of the matrix, if any.
    """
    candidates = []
    mismatches: list[str] = []
    for predicted in _load_predictions(results, name, configuration):
        differences = _find_differences(predicted, real)
        if keys := [key for key, difference in differences.items() if not difference]:
            candidates.append((predicted, keys))
        for (label, _), difference in differences.items():
            if difference:
                mismatches.append(f"{label} in {results / predicted.experiment} is not compared: {difference}")
    if not candidates:
        return None, mismatches

    def get_engine(candidate: tuple[Results, list[RunKey]]) -> str:
        predicted, keys = candidate
        return predicted.specs[keys[0]].engine

    best = max(candidates, key=lambda candidate: (len(candidate[1]), ENGINES[get_engine(candidate)].emulated))
    predicted, keys = best
    pairing = Pairing(configuration, get_engine(best), _compare(predicted, keys, real), Comparison(real.only(keys)))
    return pairing, mismatches if len(keys) < len(real.done) else []


def _load_predictions(results: Path, name: str, configuration: str) -> Iterator[Results]:
    for directory in (name, *(f"{name}-{engine}" for engine in LOCAL_ENGINES)):
        experiment = Path(directory, configuration)
        if any((results / experiment).glob("*/seed=*/DONE")):
            predicted = load_results(results, str(experiment))
            if not any(ENGINES[run.engine].real_network for run in predicted.specs.values()):
                yield predicted


def _find_differences(predicted: Results, real: Results) -> dict[RunKey, str]:
    """Return why each run that is finished in both is no prediction of the other, or an empty string."""
    predicted_dirs = _list_run_dirs(predicted)
    differences = {}
    for key, real_dir in _list_run_dirs(real).items():
        stored = real_dir.spec.read()  # unlike that of the results, it has the file's network
        if key not in predicted_dirs or stored is None:
            continue
        if real.specs[key].failures:
            differences[key] = "its real run lost a host"
        else:
            differences[key] = _describe_difference(predicted.specs[key], predicted_dirs[key], stored, real_dir)
    return differences


def _list_run_dirs(results: Results) -> dict[RunKey, RunDir]:
    done = results.done
    return {(label, seed): RunDir(Path(path)) for label, seed, path in done[["algorithm", "seed", "path"]].to_numpy()}


def _describe_difference(predicted: RunSpec, predicted_dir: RunDir, real: RunSpec, real_dir: RunDir) -> str:
    """Describe the first setting or file that differs, apart from the settings that choose how to execute a run."""
    comparable = replace(
        real,
        engine=predicted.engine,
        sim=predicted.sim,
        fidelity=predicted.fidelity,
        torch=predicted.torch,
        container=predicted.container,
        heartbeats=predicted.heartbeats,
        failure_timeout=predicted.failure_timeout,
        workload=replace(real.workload, save_model=predicted.workload.save_model),
    )
    if changes := find_changes(predicted, comparable):
        return f"its settings differ ({changes[0]})"
    changed = find_changed_keys(predicted_dir.read_provenance(predicted), real_dir.read_provenance(real))
    if edited := [key for key in changed if key in collect_user_inputs(real)]:
        return f"{format_key(edited[0])} has changed since"
    return ""


def _compare(predicted: Results, keys: list[RunKey], real: Results) -> Comparison:
    """Compare the selected predictions by the real runs' target, which may have changed since, and their interval."""
    goal = real.horizon
    selected = predicted.only(keys)
    specs = {}
    for key, run in selected.specs.items():
        horizon = replace(run.horizon.retarget(goal.metric, goal.target), sustain=goal.sustain)
        horizon = replace(horizon, evaluate_every=goal.evaluate_every, max_interval=goal.max_interval)
        specs[key] = replace(run, horizon=horizon)
    return Comparison(replace(selected, specs=specs, metrics=_match_evaluations(selected.metrics, real)))


def _match_evaluations(metrics: pd.DataFrame, real: Results) -> pd.DataFrame:
    """Omit the predicted evaluations for which the real hosts kept no model. They would reach the target earlier."""
    metrics = metrics.reset_index(drop=True)
    for (label, seed), run_dir in _list_run_dirs(real).items():
        observed = read_json(run_dir.path / "fidelity.json").get("observed", {})
        if interval := observed.get("evaluate_every"):
            times = metrics["time"][(metrics["algorithm"] == label) & (metrics["seed"] == seed)]
            periods = np.floor((times / interval).round(6))
            is_kept = (times == times.groupby(periods).transform("min")) | (times == times.max())
            metrics = metrics.drop(times.index[~is_kept])
    return metrics
