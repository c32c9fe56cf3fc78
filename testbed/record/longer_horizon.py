"""Reuse of a run that stopped at its target, in an experiment with a longer horizon."""

import math
from dataclasses import replace
from pathlib import Path

from testbed.network.gso import get_gso_max_segs
from testbed.record.json_file import read_json
from testbed.spec.horizon import DEFAULT_EVALUATIONS
from testbed.spec.run import RunSpec


def extend_horizon(stored: RunSpec, run_dir: Path, time: float) -> RunSpec:
    """Return a finished run's spec with the horizon `time` if its training would be the same, or else unchanged.

    The run keeps the times at which it sampled link counters and scored single workers' models.
    """
    if time <= stored.horizon.time or stored.horizon.open_end or not _has_stopped_early(stored, run_dir):
        return stored
    max_interval = time / DEFAULT_EVALUATIONS if stored.horizon.max_interval else 0.0
    longer = replace(stored, horizon=replace(stored.horizon, time=time, max_interval=max_interval))
    if _depends_on_horizon(stored, longer):
        return stored
    return longer


def _has_stopped_early(run: RunSpec, run_dir: Path) -> bool:
    if not run.stops_at_target or run.algorithm.programs:
        return False
    progress = read_json(run_dir / "progress.json").get("progress")
    if not isinstance(progress, dict) or progress.get("state") != "done" or progress.get("stall"):
        return False
    end = progress.get("time", math.inf)
    interval = run.horizon.get_interval(end)
    if interval == run.horizon.max_interval:  # it would have grown further
        return False
    return bool(end + interval <= run.horizon.time)


def _depends_on_horizon(stored: RunSpec, longer: RunSpec) -> bool:
    if stored.workload.validation:  # a search chooses the horizons of its trials
        return True
    end = stored.horizon.time
    # Nodes prepare from the start for every failure and restart within the horizon.
    if stored.failure_model and stored.failure_model.churn:
        return True
    if any(end <= failure.end < math.inf for failure in stored.failures):
        return True
    if longer.changes[: len(stored.changes)] != stored.changes:
        return True
    # Random loss at any time reduces the size of all packets.
    packet_sizes = {get_gso_max_segs(run.network, run.changes, run.tcp) for run in (stored, longer)}
    return len(packet_sizes) > 1
