"""The error of simulated times: the same runs on two engines, compared.

A worker's time is when it ended the last step that it took on both engines. The steps themselves take equally long
on both, so any difference comes from waiting for the network.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pandas as pd

from testbed.analysis.measures.curves import score_steps
from testbed.analysis.measures.milestones import run_times
from testbed.record.calibration import Calibration, Compared, settings_digest
from testbed.record.results import Results
from testbed.record.run_dir import RunFolder
from testbed.spec.horizon import Horizon
from testbed.spec.metric import METRICS


def compare_engines(own: Sequence[Results], probes: Sequence[Results], seed: int) -> Calibration:
    """Compare the runs of an experiment and of its probes. Each pair holds the simulated results first.

    ValueError where no simulated run with this seed has finished.
    """
    sim, virtual = own
    done = sim.done[sim.done["seed"] == seed]
    specs = [sim.specs[label, seed] for label in done["algorithm"]]
    if not specs:
        raise ValueError(f"no run of {sim.experiment} is done with seed {seed}; there is nothing to compare")
    horizon, paths = specs[0].horizon, done["path"]
    rows = compared_runs(sim, virtual, seed, horizon)
    rows += compared_probes(probes[0], probes[1], seed) if len(probes) == 2 else []
    models = {RunFolder(Path(path)).flow_model() for path in paths}
    return Calibration(
        sim.experiment,
        seed,
        METRICS[horizon.metric].goal(horizon.target),
        " ".join(sorted({settings_digest(spec) for spec in specs})),
        " ".join(sorted(models)),
        tuple(rows),
    )


def compared_runs(sim: Results, virtual: Results, seed: int, horizon: Horizon) -> list[Compared]:
    """Compare times to target and workers' times, for every algorithm that finished with this seed on both engines."""
    rows: list[Compared] = []
    for label in sim.algorithms:
        pair = [results.of_run(label, seed) for results in (sim, virtual)]
        if any(run.done.empty for run in pair):
            continue
        rows.append(Compared("target", label, "", 0, *(_to_target(run, horizon) for run in pair)))
        ends = [_ends(run.spans[run.spans["phase"] == "compute"], "node", "end") for run in pair]
        rows += _paired("worker", label, *ends)
    return rows


def compared_probes(sim: Results, virtual: Results, seed: int) -> list[Compared]:
    """Compare when each sender's last message arrived that arrived on both engines, for probes finished on both."""
    rows: list[Compared] = []
    for label in sim.algorithms:
        pair = [results.of_run(label, seed) for results in (sim, virtual)]
        if any(run.done.empty for run in pair):
            continue
        arrived = [_ends(run.notes[run.notes["name"] == "arrived"], "peer", "time") for run in pair]
        rows += _paired("probe", label, *arrived)
    return rows


def _to_target(run: Results, horizon: Horizon) -> float | None:
    metric = METRICS[horizon.metric]
    steps = score_steps(run.metrics, horizon.time, metric, horizon.score)
    times = run_times(run, steps, horizon.target, horizon.time, metric)
    return float(times["time"].iloc[0]) if bool(times["reached"].iloc[0]) else None


def _ends(rows: pd.DataFrame, who: str, when: str) -> dict[str, list[float]]:
    """Return every node's times, sorted."""
    return {str(name): sorted(float(t) for t in mine[when]) for name, mine in rows.groupby(who, sort=False)}


def _paired(kind: str, label: str, sim: dict[str, list[float]], virtual: dict[str, list[float]]) -> list[Compared]:
    rows = []
    for who in dict.fromkeys([*virtual, *sim]):
        count = min(len(times.get(who, [])) for times in (sim, virtual))
        if count:
            rows.append(Compared(kind, label, who, count, sim[who][count - 1], virtual[who][count - 1]))
        else:
            rows.append(Compared(kind, label, who, 0, *(times.get(who, [None])[0] for times in (sim, virtual))))
    return rows
