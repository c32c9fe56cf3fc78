"""Measurement of simulation error by comparing identical runs on the sim and virtual engines.

Workers are compared at the end of the last step that they completed on both engines. Step times are identical on both
engines, so any difference is due to the network.
"""

from collections.abc import Sequence
from pathlib import Path

import pandas as pd

from testbed.analysis.measures.curves import compute_scores
from testbed.analysis.measures.milestones import compute_run_times
from testbed.record.annotations.calibration import Calibration, EventTiming, hash_settings
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.metric import METRICS

_NodeTimes = dict[str, list[float]]


def compare_engines(experiment: Sequence[Results], probes: Sequence[Results], seed: int) -> Calibration:
    """Compare an experiment and its probes across engines. Each is given as a (sim, virtual) pair of results.

    Raises:
        ValueError: If no simulated run with `seed` has finished.
    """
    sim, virtual = experiment
    done = sim.done[sim.done["seed"] == seed]
    specs = [sim.specs[label, seed] for label in done["algorithm"]]
    if not specs:
        raise ValueError(f"cannot calibrate {sim.experiment}: no finished run with seed {seed}")
    horizon, paths = specs[0].horizon, done["path"]
    rows = compare_runs(sim, virtual, seed, horizon)
    rows += compare_probes(probes[0], probes[1], seed) if len(probes) == 2 else []
    models = {RunDir(Path(path)).read_flow_model() for path in paths}
    digests = {hash_settings(spec) for spec in specs}
    goal = METRICS[horizon.metric].format_target(horizon.target)
    return Calibration(sim.experiment, seed, goal, " ".join(sorted(digests)), " ".join(sorted(models)), tuple(rows))


def compare_runs(sim: Results, virtual: Results, seed: int, horizon: Horizon) -> list[EventTiming]:
    """Compare time to target and worker progress for each algorithm that finished on both engines."""
    rows: list[EventTiming] = []
    for label in sim.algorithms:
        pair = [results.of_run(label, seed) for results in (sim, virtual)]
        if any(run.done.empty for run in pair):
            continue
        rows.append(EventTiming("target", label, "", 0, *(_get_time_to_target(run, horizon) for run in pair)))
        ends = [_group_times(run.spans[run.spans["phase"] == "compute"], "node", "end") for run in pair]
        rows += _pair_times("worker", label, *ends)
    return rows


def compare_probes(sim: Results, virtual: Results, seed: int) -> list[EventTiming]:
    """Compare the arrival time of each sender's last common message, for probes that finished on both engines."""
    rows: list[EventTiming] = []
    for label in sim.algorithms:
        pair = [results.of_run(label, seed) for results in (sim, virtual)]
        if any(run.done.empty for run in pair):
            continue
        arrivals = [_group_times(run.notes[run.notes["name"] == "arrived"], "peer", "time") for run in pair]
        rows += _pair_times("probe", label, *arrivals)
    return rows


def _get_time_to_target(run: Results, horizon: Horizon) -> float | None:
    metric = METRICS[horizon.metric]
    steps = compute_scores(run.metrics, horizon.time, metric, horizon.score)
    times = compute_run_times(run, steps, horizon.target, horizon.time, metric)
    return float(times["time"].iloc[0]) if bool(times["reached"].iloc[0]) else None


def _group_times(rows: pd.DataFrame, key: str, column: str) -> _NodeTimes:
    """Return the sorted values of `column`, grouped by `key`."""
    return {str(name): sorted(float(t) for t in group[column]) for name, group in rows.groupby(key, sort=False)}


def _pair_times(kind: str, label: str, sim: _NodeTimes, virtual: _NodeTimes) -> list[EventTiming]:
    rows = []
    for node in dict.fromkeys([*virtual, *sim]):
        count = min(len(times.get(node, [])) for times in (sim, virtual))
        if count:
            rows.append(EventTiming(kind, label, node, count, sim[node][count - 1], virtual[node][count - 1]))
        else:
            rows.append(EventTiming(kind, label, node, 0, *(times.get(node, [None])[0] for times in (sim, virtual))))
    return rows
