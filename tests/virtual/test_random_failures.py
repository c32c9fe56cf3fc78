"""Algorithms under random failure schedules, over real TCP."""

import pytest

from testbed.record.tables import read_rows
from testbed.tools.measure.temporary_run import run_in_temp_dir
from tests.support.random_failures import check_run, generate_run, list_seeds


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", list_seeds(range(0, 8, 2)))
def test_schedule_is_handled_and_replays_identically(kernel, seed):
    run = generate_run(seed, "virtual")
    print(run.algorithm.name, run.algorithm.hyper, *run.failures, sep="\n")
    outcomes = []
    for _ in range(2):
        with run_in_temp_dir(run) as run_dir:
            names = ("messages", "spans", "notes", "metrics")
            outcomes.append({name: read_rows(run_dir.table_path(name)) for name in names})
    assert outcomes[0] == outcomes[1]
    check_run(run, outcomes[0])
