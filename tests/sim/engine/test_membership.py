"""Failure detection, restarts, pauses and stalls, with times derived from the links (10 ms each, 20 ms per path)."""

from itertools import count, pairwise

import numpy as np
import pytest

from algorithms import adpsgd, diloco, fedavg, netmax
from algorithms.dpsgd import DPSGD
from algorithms.ssgd import SSGD
from testbed.api import Algorithm, Group, GroupOptions, PeerLostError, RoundOptions
from testbed.spec.run import Failure, FlowModel, Workload
from tests.support.quadratic import Quadratic, get_models, solve

IDEAL = FlowModel(slow_start=False)


def list_notes(result, name, node=None):
    return [row for row in result.notes if row["name"] == name and node in (None, row["node"])]


class Watcher(Algorithm):
    """w1 sends one message to w2 and waits for a reply that never comes. w3 contacts nobody."""

    async def worker(self, node):
        if node.rank == 0:
            await node.send("w2", "hello")
            try:
                await node.recv("reply", "w2")
            except PeerLostError as error:
                node.log("caught", len(node.live_workers), error.peer)
        await node.sleep(19 - node.now())
        node.log("live", len(node.live_workers))


def test_crash_is_detected_after_one_latency_and_only_by_connected_peers():
    result, _ = solve(Watcher, workers=3, horizon=20, failures=(Failure("w2", 1.0),))
    (note,) = list_notes(result, "caught")
    assert (note["time"], note["peer"], note["value"]) == (pytest.approx(1.020, abs=1e-6), "w2", 2)
    assert {row["node"]: row["value"] for row in list_notes(result, "live")} == {"w1": 2, "w3": 3}


@pytest.mark.parametrize("kind", ["silent", "pause"])
def test_unresponsive_peer_is_detected_one_timeout_after_its_last_message(kind):
    failure = Failure("w2", 5.0, None, kind)
    result, _ = solve(Watcher, workers=3, horizon=20, failures=(failure,), failure_timeout=4.0)
    # The pings at 2 s and 4 s precede the first outage, so they count as answered without being sent.
    assert [row["time"] for row in list_notes(result, "caught")] == [pytest.approx(4 + 4)]

    failures = (Failure("w2", 0.5, 0.001, "pause"), failure)
    result, _ = solve(Watcher, workers=3, horizon=20, failures=failures, failure_timeout=4.0)
    last_heard = max(row["arrived"] for row in result.messages if row["source"] == "w2")
    assert 3 < last_heard < 5
    assert [row["time"] for row in list_notes(result, "caught")] == [pytest.approx(last_heard + 4)]


def test_short_pause_only_delays_training():
    plain, _ = solve(SSGD, step=0.5, sim=IDEAL)
    paused, _ = solve(SSGD, step=0.5, sim=IDEAL, failures=(Failure("w2", 0.25, 2.0, "pause"),))
    assert not list_notes(paused, "peer_lost")
    for before, after in zip(plain.snapshots[1:], paused.snapshots[1:], strict=False):
        assert after.time == pytest.approx(before.time + 2, abs=5e-3) and np.array_equal(after.model, before.model)


@pytest.mark.parametrize("kind", ["crash", "silent", "pause"])
def test_strict_rounds_wait_for_a_worker_and_use_each_update_once(kind):
    failures = (Failure("w3", 0.0, 0.7), Failure("w2", 1.0, 3.0, kind), Failure("w2", 4.07, 0.001, kind))
    result, problem = solve(SSGD, failures=failures, failure_timeout=1.0)
    expected, models = problem.initial.astype(np.float64), get_models(result, "server")
    for version in range(1, len(models)):
        expected = expected - problem.workload.lr * problem.mean_grad(expected)
        np.testing.assert_allclose(models[version], expected, atol=1e-4)
    assert len(models) > 60 and not [item for item in result.snapshots if 1.1 < item.time < 4]
    assert not list_notes(result, "stalled")


def test_quorum_rounds_average_the_survivors():
    result, problem = solve(fedavg.FedAvg, fedavg.Hyper(3, quorum=3), failures=(Failure("w2", 0.01),), horizon=2)
    expected, models = problem.initial.astype(np.float64), get_models(result, "server")
    for version in range(1, 6):
        expected = np.mean([problem.run_local_sgd(expected, rank, 3) for rank in (0, 2, 3)], axis=0)
        np.testing.assert_allclose(models[version], expected, atol=1e-5)


def test_zero_timeout_takes_the_first_gradients():
    result, _ = solve(SSGD, RoundOptions(timeout=0, quorum=2), speeds=(1, 30, 1, 30), horizon=3)
    assert {row["peer"] for row in list_notes(result, "accepted")} == {"w1", "w3"}
    assert len(get_models(result, "server")) > 3 / 0.07  # 20 ms step and 40 ms RTT


def test_stall_begins_when_the_quorum_becomes_unreachable():
    failures = (Failure("w1", 1.0), Failure("w2", 2.0), Failure("w4", 3.0))
    result, _ = solve(SSGD, RoundOptions(quorum=3), failures=failures)
    stalls = list_notes(result, "stalled")
    assert [row["peer"] for row in stalls] == ["w1", "w2"]  # w4 had sent its gradient
    assert 2.02 <= stalls[0]["value"] < 2.1


def test_intolerant_algorithm_stalls_and_its_worker_stays_down():
    result, _ = solve(DPSGD, failures=(Failure("w3", 1.0, 1.0),))
    assert {row["peer"] for row in list_notes(result, "stalled")} == {"w3"}
    assert [(row["node"], row["time"]) for row in list_notes(result, "not_restarted")] == [("w3", 2.0)]
    assert max(row["end"] for row in result.spans if row["phase"] == "compute") < 1.2


class Buggy(Algorithm):
    async def worker(self, node):
        await node.sleep(2)
        await node.send("nobody", "model") if self.hyper == "name" else 1 / 0


@pytest.mark.parametrize(("bug", "error"), [("name", PeerLostError), ("division", ZeroDivisionError)])
def test_bugs_still_fail_a_run_with_failures(bug, error):
    with pytest.raises(error):
        solve(Buggy, bug, failures=(Failure("w3", 1.0),))


@pytest.mark.parametrize(("algorithm", "hyper"), [(adpsgd.ADPSGD, None), (netmax.NetMax, netmax.Hyper(period=2))])
def test_restarted_gossip_worker_fetches_a_trained_model(algorithm, hyper):
    result, problem = solve(algorithm, hyper, failures=(Failure("w3", 2.0, 3.0),), sim=IDEAL, horizon=6)
    (note,) = list_notes(result, "rejoined")
    assert 5.08 < note["time"] < 5.2  # at least a handshake and a request
    first = next(item for item in result.snapshots if item.node == "w3" and item.time > 5)
    optimum = (problem.curvature * problem.optimum).sum(axis=0) / problem.curvature.sum(axis=0)
    assert np.linalg.norm(first.model - optimum) < 0.7 * np.linalg.norm(problem.initial - optimum)


def test_adpsgd_bridges_lost_workers():
    failures = (Failure("w2", 1.0), Failure("w5", 1.0))  # an active and a passive worker, which cut the ring in two
    result, _ = solve(adpsgd.ADPSGD, workers=8, failures=failures, horizon=4)
    edges = {frozenset((row["node"], row["peer"])) for row in list_notes(result, "averaged") if row["time"] > 2}
    ring = ["w1", "w3", "w4", "w6", "w7", "w8", "w1"]
    assert edges == {frozenset(pair) for pair in pairwise(ring)}


class Elastic(Algorithm):
    """All-reduce in which every worker submits its replica and records the mean of 2 ** rank."""

    fault_tolerance = "quorum"

    async def worker(self, node):
        model, optimiser = node.initial_model(), node.optimiser()
        group = Group(node, self.hyper, [model], optimiser)
        for _ in count():
            vector = np.append((await node.gradient(model)).vector, np.float32([2**node.rank, 1]))
            mean = await group.average(lambda version: ("step", None), vector, 2)
            optimiser.step(model, mean[:-2], node.lr)
            node.snapshot(model, group.version)
            node.log("ranks", mean[-2])
            node.log("one", mean[-1])


@pytest.mark.parametrize("kind", ["crash", "silent", "pause"])
def test_group_replicas_stay_identical_across_outages(kind):
    problem = Quadratic(4, Workload("digits", "softmax", batch_size=16, lr=0.01, optimiser="adam"))
    failures = (Failure("w1", 1.0, 3.0, kind), Failure("w4", 6.0))
    result, _ = solve(Elastic, GroupOptions(timeout=0.5), problem=problem, failures=failures, failure_timeout=2.0)
    by_version = {}
    for item in result.snapshots:
        assert np.array_equal(by_version.setdefault(item.version, item.model), item.model)
    assert [row["value"] for row in list_notes(result, "one")] == pytest.approx([1] * len(list_notes(result, "one")))
    for (start, end), mean in {(0, 1): 15 / 4, (2.5, 4): 14 / 3, (5.3, 6): 15 / 4, (7, 10): 7 / 3}.items():
        values = [row["value"] for row in list_notes(result, "ranks") if start < row["time"] < end]
        assert values and values == pytest.approx([mean] * len(values))


def test_group_doubles_a_timeout_that_is_shorter_than_the_all_reduce():
    result, _ = solve(Elastic, GroupOptions(timeout=0.1, quorum=4), horizon=3)  # 6 steps of 20 ms each
    assert [row["value"] for row in list_notes(result, "timeout_raised")][:1] == [0.2]
    assert max(item.version for item in result.snapshots) > 8


def test_eager_diloco_refuses_a_quorum():
    with pytest.raises(ValueError, match="remove eager"):
        diloco.Hyper(eager=True, quorum=2)
