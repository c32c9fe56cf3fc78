"""Changes to a scenario that must not alter the results of the core algorithms over real TCP."""

import statistics
from dataclasses import replace

import pytest

from testbed.network.dynamics import Event
from testbed.record.tables import read_rows
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import AlgorithmConfig, FidelityConfig
from tests.support import invariance
from tests.support.small_runs import run_virtual

pytestmark = pytest.mark.exhaustive
CORE = [name for name, row in BUILTIN_ALGORITHMS.items() if row.is_core]


def generate_run(name, seed):
    return replace(invariance.generate_run(name, seed, "virtual"), fidelity=FidelityConfig(flows=0))


def observe(kernel, directory, runs, names=None):
    """Execute runs together, and return the messages and scores of each by its label."""
    run_dirs, _ = run_virtual(kernel, directory, runs)
    results = {}
    for run, run_dir in zip(runs, run_dirs, strict=True):
        assert run_dir.failure is None, run_dir.failure
        tables = {name: read_rows(run_dir.table_path(name)) for name in ("messages", "metrics")}
        results[run.algorithm.label] = {name: invariance.normalise(rows, names or {}) for name, rows in tables.items()}
    return results


@pytest.mark.parametrize("seed", invariance.list_seeds(range(1, 2)))
def test_results_depend_only_on_what_happened(kernel, tmp_path, seed):
    runs = [generate_run(name, seed) for name in CORE]
    expected = observe(kernel, tmp_path / "plain", runs)
    changed = [invariance.rename_hosts(run) for run in reversed(runs)]
    assert observe(kernel, tmp_path / "changed", [run for run, _ in changed], changed[0][1]) == expected

    # These can shift events by a microsecond, as every reading of the clock does, and TCP can amplify that.
    shifted = [invariance.add_late_events(invariance.add_late_outages(run)) for run in runs]
    shifted = [invariance.reverse_links(invariance.add_unused_links(run)) for run in shifted]
    is_lossy = runs[0].network.links[0].forward.loss
    for label, actual in observe(kernel, tmp_path / "shifted", shifted).items():
        rates = [invariance.get_transfer_rate(result) for result in (actual, expected[label])]
        assert rates[0] == pytest.approx(rates[1], rel=0.35 if is_lossy else 0.1)
        times = [[row["arrived"] for row in result["messages"][:10]] for result in (actual, expected[label])]
        assert is_lossy or times[0] == pytest.approx(times[1], abs=5e-5)


def test_open_connections_use_an_upgrade(kernel, tmp_path):
    last = observe(kernel, tmp_path, [invariance.generate_upgraded_run("virtual")])["ssgd"]["messages"][-1]
    assert last["arrived"] - last["sent"] < invariance.UNCHANGED_BUFFER_TIME


def test_loss_that_begins_later_hits_single_segments(kernel, tmp_path):
    """Rounds then take as long as on a link that was lossy from the start."""
    run = replace(invariance.generate_symmetric_run("ssgd"), engine="virtual", fidelity=FidelityConfig(flows=0))
    run = replace(run, horizon=replace(run.horizon, rounds=12))
    runs = []
    for start in (0.0, 0.001):
        event = Event("moment", invariance.list_links(run.network), {"at": start, "loss": 0.02})
        runs.append(replace(run, algorithm=AlgorithmConfig("ssgd", f"at-{start}"), events=(event,)))
    results = observe(kernel, tmp_path, runs).values()
    first, second = (statistics.median(row["arrived"] - row["sent"] for row in item["messages"]) for item in results)
    assert second == pytest.approx(first, rel=0.2)
