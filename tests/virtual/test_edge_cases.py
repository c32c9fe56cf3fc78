"""Edge cases of the node API, run on both the sim and the virtual engine."""

import dataclasses

import numpy as np
import pandas as pd
import pytest

from testbed.engines.emulated.engine import Timeouts
from testbed.engines.sim.engine import SimEngine
from testbed.engines.virtual.engine import VirtualEngine
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Placement, Tcp
from testbed.record.run_dir import RunDir
from testbed.spec.run import Compute, Failure, RunSpec
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.support.small_runs import LOSSLESS_STAR, make_scenario_run, make_small_run, star
from tests.support.timeout import TIMEOUT
from tests.virtual.scenarios.exchanges import CASES
from tests.virtual.scenarios.link_outage import OUTAGE_END, OUTAGE_START
from tests.virtual.scenarios.messaging import CASES as MESSAGE_CASES

pytestmark = pytest.mark.exhaustive


def build_runs() -> dict[str, RunSpec]:
    slow = Channel(5e6, 0.040)
    network = star(Channel(20e6, 0.010), Channel(10e6, 0.020), slow, slow)
    colocated = dataclasses.replace(LOSSLESS_STAR, server="w2")
    monitored = dataclasses.replace(LOSSLESS_STAR, roles=(Placement("monitor", ("w1",)),))
    failures = (Failure("w3", 3), Failure("w4", 6))
    outage = (
        Event("moment", (("hub", "sitew1"),), {"at": OUTAGE_START, "lasts": OUTAGE_END - OUTAGE_START, "loss": 1.0}),
    )
    runs = {
        "messages": make_scenario_run("messaging", 170, network=monitored),
        "sharing": make_scenario_run("exchanges", 330),
        "messages, 2 streams": make_scenario_run("messaging", 170, network=monitored, tcp=Tcp(streams=2)),
        "sharing, 2 streams": make_scenario_run("exchanges", 330, tcp=Tcp(streams=2)),
        "host failures": make_scenario_run(
            "host_failures", 20, network=network, compute=Compute(0.02), failures=failures
        ),
        "cut": make_scenario_run(
            "link_outage", OUTAGE_END + 400, network=network, compute=Compute(0.02), events=outage
        ),
        "colocated": make_small_run("ssgd", network=colocated),
        "server_dies": make_small_run("ssgd", network=colocated, failures=(Failure("w2", 3),)),
        "freed": make_scenario_run("termination", 5, {"case": "break_deadlock"}, failures=(Failure("w3", 2),)),
        "deadlock": make_scenario_run("termination", 5, {"case": "deadlock"}),
    }
    return runs | {case: make_scenario_run("termination", 5, {"case": case}) for case in UNCAUGHT}


UNCAUGHT = {
    "drop_task": "DeadlineExceededError: w2 waited 1 s for 'never' from any node",
    "keep_task": "KeyError: 'injected'",
    "orphan_task": "KeyError: 'injected'",
    "fail_callback": "ValueError: w2 failed in its callback",
    "await_cancelled": "CancelledError: awaited a cancelled task",
}
"""Expected failure message of each termination case."""


@pytest.fixture(scope="module", params=["sim", "virtual"])
def finished_runs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunDir]:
    """Result directories of all runs on one engine."""
    engine, results = request.param, tmp_path_factory.mktemp("results")
    work = []
    for name, run in build_runs().items():
        run = dataclasses.replace(run, engine=engine, algorithm=dataclasses.replace(run.algorithm, label=name))
        work.append((run, RunDir.for_run(results, run)))
    if engine == "sim":
        SimEngine(lambda progress: None).run(work)
    else:
        kernel = request.getfixturevalue("kernel")
        VirtualEngine(kernel, lambda progress: None, limits=Timeouts(total=TIMEOUT, idle=TIMEOUT)).run(work)
    return {name: run_dir for name, (_, run_dir) in zip(build_runs(), work, strict=True)}


def read_notes(run_dir: RunDir) -> pd.DataFrame:
    assert run_dir.failure is None, run_dir.failure
    return pd.read_parquet(run_dir.table_path("notes"))


def assert_passed(run_dir: RunDir, names: dict[str, str], ignore: str = " ") -> None:
    """Assert that exactly the given nodes passed each case, ignoring notes that start with `ignore`."""
    rows = read_notes(run_dir)
    rows = rows[~rows["name"].str.startswith(ignore)]
    errors = rows[rows["value"] == 0]
    assert (errors["node"] + ": " + errors["name"]).tolist() == []
    for case, nodes in names.items():
        assert sorted(rows[rows["name"] == case]["node"]) == nodes.split(), case


@pytest.mark.parametrize("run", ["messages", "messages, 2 streams"])
def test_messages(finished_runs: dict[str, RunDir], run: str) -> None:
    assert_passed(finished_runs[run], {**dict.fromkeys(MESSAGE_CASES, "w1 w2 w3"), "all done": "monitor@w1"})


def test_compute_matches_single_process(finished_runs: dict[str, RunDir]) -> None:
    rows = read_notes(finished_runs["messages"])
    objective = Objective(build_runs()["messages"].workload, 3, seed=1)
    initial = objective.initial.copy()
    for rank, worker in enumerate(("w1", "w2", "w3")):
        expected: dict[str, np.ndarray] = {"half": objective.gradient(initial, rank, 0, 8)[0].copy()}
        expected["same"] = objective.gradient(initial / 2, rank, 0, 8)[0].copy()  # reuses the mini-batch
        expected["first"] = objective.train(initial, rank, 8, 2, 4)[0].copy()
        # After 8 + 2 * 4 + 4 * 4 samples: five steps that share the momentum, then one after a reset.
        expected["resumed"] = objective.train(initial, rank, 32, 5)[0].copy()
        expected["restarted"] = objective.train(expected["resumed"], rank, 32 + 5 * 16, 1)[0].copy()
        for name, vector in expected.items():
            norm = float(np.linalg.norm(vector.astype(np.float64) - initial))
            actual = rows[(rows["name"] == f"norm of {name}") & (rows["node"] == worker)]["value"]
            assert actual.item() == pytest.approx(norm, rel=1e-9), (worker, name)


def test_exchanges(finished_runs: dict[str, RunDir]) -> None:
    assert_passed(finished_runs["sharing"], dict.fromkeys(CASES, "w1 w2 w3"))


def test_exchanges_over_two_streams(finished_runs: dict[str, RunDir]) -> None:
    """Skips a case whose timing assumes one connection; two connections lose more packets in a full queue."""
    timed = "check_full_duplex"
    names = {case: "w1 w2 w3" for case in CASES if case != timed}
    assert_passed(finished_runs["sharing, 2 streams"], names, ignore=timed)


def test_host_failures(finished_runs: dict[str, RunDir]) -> None:
    assert_passed(finished_runs["host failures"], dict.fromkeys(("w3 died", "w4 died", "survivors"), "w1 w2"))


def test_connections_survive_one_hour_outage(finished_runs: dict[str, RunDir]) -> None:
    assert_passed(finished_runs["cut"], {"resumed training": "w1 w2 w3 w4"})


@pytest.mark.parametrize("case", UNCAUGHT)
def test_uncaught_exception_fails_run(finished_runs: dict[str, RunDir], case: str) -> None:
    assert UNCAUGHT[case] in (finished_runs[case].failure or "no failure")


def test_host_failure_breaks_circular_wait(finished_runs: dict[str, RunDir]) -> None:
    rows = read_notes(finished_runs["freed"])
    assert list(zip(rows["node"], rows["name"], strict=True)) == [("w1", "freed"), ("w1", "peer_lost"), ("w2", "freed")]
    # w1 detects the failure after 50 ms. Its message to w2 needs a 60 ms handshake plus 30 ms.
    assert rows["time"].tolist() == pytest.approx([2.05, 2.05, 2.14], abs=2e-3)


def test_deadlock_ends_run(finished_runs: dict[str, RunDir], request: pytest.FixtureRequest) -> None:
    if "sim" in request.node.callspec.id:  # only the simulator detects deadlock
        reason = finished_runs["deadlock"].failure or ""
        assert "DeadlockError: deadlock at 0 s: w1 waits for 'never' from w3; w2 waits for 'never' from w1" in reason
        return
    rows = read_notes(finished_runs["deadlock"])
    assert sorted(rows["node"]) == ["w1", "w2", "w3"] and (rows["name"] == "started").all()


def test_server_colocated_with_worker(finished_runs: dict[str, RunDir]) -> None:
    run_dir = finished_runs["colocated"]
    assert run_dir.failure is None, run_dir.failure
    metrics, sent = pd.read_parquet(run_dir.table_path("metrics")), pd.read_parquet(run_dir.table_path("messages"))
    objective = Objective(build_runs()["colocated"].workload, 3, seed=1)
    model, optimiser, losses = objective.initial.copy(), Optimiser(objective.workload), []
    for version in range(int(metrics["version"].max()) + 1):
        losses.append(objective.evaluate(model, 0, 359).losses.sum() / 359)
        batch = np.concatenate([objective._batches[rank][version] for rank in range(3)])
        optimiser.step(model, objective.compute_gradient(model, batch)[0], objective.workload.lr)
    assert len(metrics) >= 5 and metrics["version"].max() > 3
    for row in metrics.itertuples():
        assert row.loss == pytest.approx(losses[row.version], abs=1e-4)
    # Loopback is nearly instantaneous, whereas the latency to w3 is 60 ms.
    durations = sent["arrived"] - sent["sent"]
    loopback = (sent["source"] == "server@w2") & (sent["target"] == "w2")
    assert loopback.sum() > 3 and durations[loopback].max() < 0.002
    assert durations[(sent["source"] == "server@w2") & (sent["target"] == "w3")].min() > 0.060


def test_host_failure_stops_all_its_nodes(finished_runs: dict[str, RunDir]) -> None:
    stalls = read_notes(finished_runs["server_dies"]).query("name == 'stalled'")
    assert sorted(zip(stalls["node"], stalls["peer"], strict=True)) == [("w1", "server@w2"), ("w3", "server@w2")]
