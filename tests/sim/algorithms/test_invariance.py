"""Changes to a scenario that must not alter the result of any algorithm; see `tests.support.invariance`."""

from dataclasses import replace

import numpy as np
import pytest

from testbed.analysis.measures.validity.ordering import name_ranked_structure
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.failure_schedule import resolve_failures
from testbed.spec.run import AlgorithmConfig, Churn, FailureModel
from tests.support import invariance
from tests.support.heterogeneous import NAMES
from tests.support.invariance import generate_run, generate_symmetric_run, get_transfer_rate, list_seeds, observe

pytestmark = pytest.mark.exhaustive

CORE = [name for name, row in BUILTIN_ALGORITHMS.items() if row.is_core]
SCENARIOS = [(NAMES[seed % len(NAMES)], seed + seed // len(NAMES)) for seed in list_seeds(range(len(NAMES)))]
"""Algorithms and seeds. The offset gives an algorithm another kind of network in each pass."""
SCENARIOS += [(name, seed) for name in CORE for seed in range(1000, 1004)]


@pytest.mark.parametrize(("name", "seed"), SCENARIOS)
def test_result_depends_only_on_what_happened(name, seed):
    run = generate_run(name, seed)
    expected = observe(run)
    assert len(expected["models"]) > 1
    changed, names = invariance.rename_hosts(invariance.add_late_events(invariance.add_late_outages(run)))
    assert observe(changed, names) == expected

    # Ports draw their losses, and the flow model rounds, in the order of the links. Hosts are indexed in theirs.
    if run.network.links[0].forward.loss:
        assert observe(invariance.add_unused_links(run)) == expected
        run = invariance.remove_loss(run)
        expected = observe(run)
    reordered = invariance.reverse_links(invariance.add_unused_links(run))
    if not name_ranked_structure(run):
        reordered = invariance.reverse_hosts(reordered)
    actual = observe(reordered)
    if run.simulates_packets:
        assert actual == expected
    else:
        assert get_transfer_rate(actual) == pytest.approx(get_transfer_rate(expected), rel=0.35)


@pytest.mark.parametrize("name", CORE)
def test_simultaneous_events_keep_their_order(name):
    run = generate_symmetric_run(name)
    changed, names = invariance.rename_hosts(invariance.add_late_events(invariance.add_late_outages(run)))
    assert observe(invariance.add_unused_links(changed), names) == observe(run)


def test_algorithms_do_not_affect_each_other():
    """They run in one process here, and share its caches of graphs, routes and hyperparameters."""
    base = generate_run("local", 1)
    runs = [replace(generate_run(name, 1), horizon=replace(base.horizon, samples=800)) for name in NAMES]
    forward = [observe(run) for run in runs]
    assert [observe(run) for run in reversed(runs)] == forward[::-1]


@pytest.mark.parametrize("name", ["fedavg", "allreduce"])
def test_large_messages_ignore_a_later_upgrade(name):
    """With messages above 3 MB, the size of the socket buffers matters."""
    run = generate_run(name, 0)
    run = replace(run, workload=replace(run.workload, payload=8_000_000), horizon=replace(run.horizon, rounds=1))
    assert observe(invariance.add_late_events(run)) == observe(run)


def test_open_connections_use_an_upgrade():
    """The buffers grow to four times the new bandwidth-delay product, as if they had had that size from the start."""
    fixed, growing = (observe(invariance.generate_upgraded_run("sim", buffer)) for buffer in (100_000_000, None))
    assert growing["messages"][-1]["arrived"] == pytest.approx(fixed["messages"][-1]["arrived"], rel=0.05)
    assert growing["messages"][-1]["arrived"] - growing["messages"][-1]["sent"] < invariance.UNCHANGED_BUFFER_TIME


@pytest.mark.parametrize("group", ["", "workers"])
def test_churn_ignores_host_names_and_later_churn(group):
    def draw(run, *later):
        workers = run.network.workers
        churn = tuple(Churn(workers, 5.0, 1.0, after=after, group=group) for after in (*later, 0.0))
        failures = resolve_failures(FailureModel(churn=churn), 1, 30.0, run.network)
        return sorted((workers.index(failure.host), failure.time) for failure in failures)

    run = generate_run("ssgd", 0)
    assert draw(run) == draw(invariance.rename_hosts(run)[0], invariance.LATE) != []


EQUIVALENT = [
    (("ssgd", {}), ("fedavg", {"local_steps": 1})),
    (("ssgd", {}), ("scaffold", {"local_steps": 1})),
    (("ssgd", {}), ("streamed_aggregation", {"chunks": 4})),
    (("ssgd", {}), ("allreduce", {})),
    (("ssgd", {}), ("hips", {})),
    (("ssgd", {}), ("fedprox", {"local_steps": 1})),
    (("fedavg", {"local_steps": 3}), ("scaffold", {"local_steps": 3, "control": False})),
    (("fedavg", {"local_steps": 3}), ("diloco", {"local_steps": 3, "outer_lr": 1.0, "outer_momentum": 0.0})),
    (("fedavg", {"local_steps": 3}), ("hips", {"local_steps": 3})),
    (("asgd", {}), ("ssp", {"bound": 1000, "cache": False})),
    (("dpsgd", {"graph": "ring"}), ("hop", {"graph": "ring", "backup": 0})),
]  # fmt: skip
SAME_TIMES = {("ssgd", "fedavg")}
"""Pairs that also exchange messages of the same sizes."""


@pytest.mark.parametrize("seed", list_seeds(range(1)))
@pytest.mark.parametrize("pair", EQUIVALENT, ids=lambda pair: f"{pair[0][0]}-{pair[1][0]}")
def test_equivalent_settings_agree(pair, seed):
    base = generate_run("ssgd", 4 * seed)
    base = replace(base, horizon=replace(base.horizon, evaluate_every=1e-6))
    histories = []
    for name, hyper in pair:
        rows = observe(replace(base, algorithm=AlgorithmConfig(name, name, hyper)))["models"]
        histories.append({row["version"]: row for row in rows if row["node"] in ("server", "w1")})
    for version in range(1, 6):
        first, second = (history[version] for history in histories)
        np.testing.assert_allclose(*(np.frombuffer(row["model"], np.float32) for row in (first, second)), atol=1e-5)
        if (pair[0][0], pair[1][0]) in SAME_TIMES:
            assert first["time"] == pytest.approx(second["time"], rel=0.001)
