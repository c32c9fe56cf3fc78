"""Every algorithm under random failure schedules."""

from __future__ import annotations

from functools import partial

import pytest

from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from tests.support.quadratic import Quadratic
from tests.support.random_failures import check_run, generate_run, list_seeds

SEEDS = [pytest.param(seed, marks=[pytest.mark.exhaustive] * (seed >= 16)) for seed in list_seeds(range(110))]


@pytest.mark.parametrize("seed", SEEDS)
def test_schedule_is_handled_and_replays_identically(seed):
    run = generate_run(seed, "sim")
    print(run.algorithm.name, run.algorithm.hyper, *run.failures, sep="\n")
    outcomes = []
    for _ in range(2):
        snapshots, problem = [], Quadratic(len(run.network.workers), run.workload)
        rows = simulate(run, partial(make_algorithm, run.algorithm), problem, snapshots.append).rows
        tables = {name: list(rows.get(name, [])) for name in ("messages", "spans", "notes")}
        outcomes.append((tables, [snapshot.model.tobytes() for snapshot in snapshots]))
    assert outcomes[0] == outcomes[1]
    check_run(run, outcomes[0][0])
