"""Whole runs in real time on this machine's own kernel: what is learnt, and what is said of how true it was."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from testbed.engines.emulated.engine import Limits
from testbed.engines.live.engine import LiveEngine
from testbed.record.run_dir import RunFolder
from testbed.spec.run import AlgorithmChoice, Compute
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.live.small import RATE, carry_out, small


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> RunFolder:
    """An SSGD run that went well."""
    done = carry_out(tmp_path_factory.mktemp("results"), small())
    assert done.done, done.failure
    return done


def table(folder: RunFolder, name: str) -> pd.DataFrame:
    return pd.read_parquet(folder.table(name))


def test_real_packets_bring_the_gradients_that_one_process_computes(folder: RunFolder) -> None:
    run = small()
    one = Objective(run.workload, workers=2, seed=run.seed)
    model, optimiser = one.initial.copy(), Optimiser(run.workload)
    metrics, losses = table(folder, "metrics"), {}
    for version in range(int(metrics["version"].max()) + 1):
        losses[version] = one.evaluate(model, 0, 359).losses.sum() / 359
        together = np.concatenate([one._batches[rank][version] for rank in range(2)])
        optimiser.step(model, one.gradient_of(model, together)[0], run.workload.lr)
    assert len(metrics) >= 3 and metrics["version"].max() > 5
    assert list(metrics["loss"]) == pytest.approx([losses[version] for version in metrics["version"]], abs=1e-4)


def test_a_step_takes_the_time_of_its_model(folder: RunFolder) -> None:
    spans = table(folder, "spans").query("phase == 'compute'")
    for node, modelled in {"w1": 0.040, "w2": 0.080}.items():
        taken = (spans["end"] - spans["start"])[spans["node"] == node].iloc[:-1]  # the horizon may cut the last
        assert taken.min() >= modelled - 1e-6
        assert taken.median() < 1.25 * modelled


def test_shared_resources_are_monitored(folder: RunFolder) -> None:
    resources = json.loads((folder.path / "fidelity.json").read_text())["resources"]
    assert resources["samples"] > 40  # one per reading of the ports, and a final one
    for name in ("tcp_memory_pressure", "backlog_drops", "neighbour_table_overflows", "oom_kills"):
        assert resources["counters"][name] is not None


def test_the_network_was_measured_and_carried_what_was_sent(folder: RunFolder) -> None:
    found = json.loads((folder.path / "fidelity.json").read_text())
    assert len(found["round_trips"]) == 3 * 2
    assert {flow["expected"] for flow in found["goodputs"]} == {RATE * 1448 / 1514}
    assert all(port["agree"] for port in found["sent"]["ports"])
    assert found["punctuality"]["steps"] >= 2 * (int(table(folder, "metrics")["version"].max()) - 1)


def test_gossip_shows_the_mean_of_all_replicas(tmp_path: Path) -> None:
    done = carry_out(tmp_path, small("adpsgd"))
    assert done.done, done.failure
    metrics = table(done, "metrics")
    last = metrics[metrics["time"] == metrics["time"].max()].set_index("node")
    assert set(last.index) == {"(mean)", "w1", "w2"}
    # the consensus distance is the root of the mean square of the replicas' distances
    apart = np.sqrt(np.mean(np.square([last.loc["w1", "distance"], last.loc["w2", "distance"]])))
    assert last.loc["(mean)", "distance"] == pytest.approx(apart)


def test_a_model_that_no_machine_keeps_up_with_is_marked(tmp_path: Path) -> None:
    impossible = Compute(1e-5, (1.0, 1.0))  # ten microseconds for sixteen images
    done = carry_out(tmp_path, small(compute=impossible, horizon=dataclasses.replace(small().horizon, time=1)))
    assert done.done, done.failure
    found = json.loads((done.path / "fidelity.json").read_text())
    assert found["punctuality"]["overtime"] > 1 and found["punctuality"]["steps_late"] > 0
    assert any(said.startswith("computing took") for said in found["degraded"])


def test_a_run_that_fails_leaves_the_next_one_alone(tmp_path: Path) -> None:
    """Models of the first still wait to be evaluated when it fails and its folder goes."""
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
        "                raise RuntimeError('as it should')\n"
    )
    choice = AlgorithmChoice("failing", "failing", {}, str(failing))
    often = dataclasses.replace(small().horizon, evaluate_every=0.02)
    heavy = dataclasses.replace(small().workload, data="fashion-mnist", model="lenet")
    runs = [dataclasses.replace(small(horizon=often, workload=heavy), algorithm=choice), small()]
    folders = [RunFolder.of(tmp_path, run) for run in runs]
    engine = LiveEngine(lambda progress: None, limits=Limits(whole=120, silence=110), keep_going=True)
    failed = engine.run(list(zip(runs, folders, strict=True)))
    assert failed == 1
    assert "as it should" in (folders[0].failure or "")
    assert folders[1].done, folders[1].failure
