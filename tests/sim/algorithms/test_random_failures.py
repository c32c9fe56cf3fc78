"""Every algorithm under random failure schedules."""

from __future__ import annotations

import pytest

from tests.support.random_failures import check_simulation, generate_run, list_seeds

SEEDS = [pytest.param(seed, marks=[pytest.mark.exhaustive] * (seed >= 16)) for seed in list_seeds(range(110))]


@pytest.mark.parametrize("seed", SEEDS)
def test_schedule_is_handled_and_replays_identically(seed):
    check_simulation(generate_run(seed, "sim"))
