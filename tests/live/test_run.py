"""Tests of complete live runs: training results and fidelity records."""

import dataclasses
import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from testbed.engines.emulated.engine import Timeouts
from testbed.engines.live.engine import LiveEngine
from testbed.record.run_dir import RunDir
from testbed.spec.run import AlgorithmConfig, Compute
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.support.live_run import RATE, execute_run, make_run


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> RunDir:
    """A completed SSGD run."""
    result = execute_run(tmp_path_factory.mktemp("results"), make_run())
    assert result.done, result.failure
    return result


def read_table(folder: RunDir, name: str) -> pd.DataFrame:
    return pd.read_parquet(folder.table_path(name))


def test_ssgd_matches_single_process_training(folder: RunDir) -> None:
    run = make_run()
    objective = Objective(run.workload, workers=2, seed=run.seed)
    model, optimiser = objective.initial.copy(), Optimiser(run.workload)
    metrics, losses = read_table(folder, "metrics"), {}
    for version in range(int(metrics["version"].max()) + 1):
        losses[version] = objective.evaluate(model, 0, 359).losses.sum() / 359
        indices = np.concatenate([objective._batches[rank][version] for rank in range(2)])
        optimiser.step(model, objective.compute_gradient(model, indices)[0], run.workload.lr)
    assert len(metrics) >= 3 and metrics["version"].max() > 5
    assert list(metrics["loss"]) == pytest.approx([losses[version] for version in metrics["version"]], abs=1e-4)


def test_steps_take_modelled_time(folder: RunDir) -> None:
    spans = read_table(folder, "spans").query("phase == 'compute'")
    for node, modelled in {"w1": 0.040, "w2": 0.080}.items():
        durations = (spans["end"] - spans["start"])[spans["node"] == node].iloc[:-1]  # the horizon may cut the last
        assert durations.min() >= modelled - 1e-6
        assert durations.median() < 1.25 * modelled


def test_shared_resources_are_monitored(folder: RunDir) -> None:
    resources = json.loads((folder.path / "fidelity.json").read_text())["resources"]
    assert resources["samples"] > 40  # one per reading of the ports, and a final one
    for name in ("tcp_memory_pressure", "backlog_drops", "neighbour_table_overflows", "oom_kills"):
        assert resources["counters"][name] is not None


def test_records_network_fidelity(folder: RunDir) -> None:
    fidelity = json.loads((folder.path / "fidelity.json").read_text())
    assert len(fidelity["round_trips"]) == 3 * 2
    assert {flow["expected"] for flow in fidelity["goodputs"]} == {RATE * 1448 / 1514}
    assert all(port["agree"] for port in fidelity["sent"]["ports"])
    assert fidelity["punctuality"]["steps"] >= 2 * (int(read_table(folder, "metrics")["version"].max()) - 1)


def test_gossip_evaluates_mean_of_replicas(tmp_path: Path) -> None:
    result = execute_run(tmp_path, make_run("adpsgd"))
    assert result.done, result.failure
    metrics = read_table(result, "metrics")
    last = metrics[metrics["time"] == metrics["time"].max()].set_index("node")
    assert set(last.index) == {"(mean)", "w1", "w2"}
    # The consensus distance is the RMS of the replicas' distances.
    rms = np.sqrt(np.mean(np.square([last.loc["w1", "distance"], last.loc["w2", "distance"]])))
    assert last.loc["(mean)", "distance"] == pytest.approx(rms)


def test_marks_compute_overrun_as_degraded(tmp_path: Path) -> None:
    compute = Compute(1e-5, (1.0, 1.0))  # ten microseconds for sixteen images
    result = execute_run(tmp_path, make_run(compute=compute, horizon=dataclasses.replace(make_run().horizon, time=1)))
    assert result.done, result.failure
    fidelity = json.loads((result.path / "fidelity.json").read_text())
    assert fidelity["punctuality"]["overtime"] > 1 and fidelity["punctuality"]["steps_late"] > 0
    assert any(warning.startswith("computation took") for warning in fidelity["degraded"])


def test_failed_run_does_not_affect_next(tmp_path: Path) -> None:
    """The first run still has snapshots queued for evaluation when its working directory is removed."""
    failing = tmp_path / "failing.py"
    failing.write_text(
        "from itertools import count\n"
        "from testbed.api import Algorithm, NoHyper, Node\n"
        "class Failing(Algorithm[NoHyper]):\n"
        "    async def worker(self, node: Node) -> None:\n"
        "        for version in count(1):\n"
        "            node.snapshot(node.initial_model(), version)\n"
        "            await node.sleep(0.02)\n"
        "            if node.now() > 2:\n"
        "                raise RuntimeError('injected failure')\n"
    )
    choice = AlgorithmConfig("failing", "failing", {}, str(failing))
    horizon = dataclasses.replace(make_run().horizon, evaluate_every=0.02)
    workload = dataclasses.replace(make_run().workload, data="fashion-mnist", model="lenet")
    runs = [dataclasses.replace(make_run(horizon=horizon, workload=workload), algorithm=choice), make_run()]
    folders = [RunDir.for_run(tmp_path, run) for run in runs]
    engine = LiveEngine(lambda progress: None, limits=Timeouts(total=120, idle=110), keep_going=True)
    failed = engine.run(list(zip(runs, folders, strict=True)))
    assert failed == 1
    assert "injected failure" in (folders[0].failure or "")
    assert folders[1].done, folders[1].failure
