"""A head start is named if, and only if, the initial download takes much of a time to target."""

import re
from pathlib import Path

import pytest
import yaml

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.failures.outages import iter_runs
from testbed.analysis.measures.head_start import measure_download_delay
from tests.sim.test_network_effects import run
from tests.support.manual import ROOT, iter_blocks

README_FILES = {block.file: block.text for block in iter_blocks(ROOT / "README.md") if block.file}
ALL_REDUCE = """
from itertools import count

from testbed.api import Algorithm


class AllReduce(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for version in count(1):
            model = await node.train(model, steps=10)
            model = await node.all_reduce(node.workers, "models", model) / len(node.workers)
            if node.rank == 0:
                node.snapshot(model, version)
"""
"""The README's algorithm on vectors, which spares the start of PyTorch."""
NO_DOWNLOAD = """
from itertools import count

from testbed.api import Algorithm


class NoDownload(Algorithm):
    roles = ("server",)

    async def server(self, node):
        for version in count(1):
            updates = await node.gather("trained", node.workers)
            model = sum(update.vector for update in updates) / len(updates)
            node.snapshot(model, version)
            await node.broadcast(node.workers, "model", model)

    async def worker(self, node):
        model = node.initial_model()
        while True:
            await node.send(node.server, "trained", await node.train(model, steps=10))
            model = (await node.recv("model")).vector
"""
START = "        model = node.initial_model()\n"
BROADCAST = """\
        if node.rank == 0:
            await node.broadcast(node.workers[1:], "start", model)
        else:
            model = (await node.recv("start")).vector
"""


def train(directory: Path, algorithms: list, target: str = "80%", **sections) -> Comparison:
    """Run a variant of the README's example."""
    (directory / "my_idea.py").write_text(README_FILES["my_idea.py"])
    (directory / "all_reduce.py").write_text(ALL_REDUCE)
    (directory / "from_rank0.py").write_text(ALL_REDUCE.replace(START, START + BROADCAST))
    (directory / "sleeper.py").write_text(ALL_REDUCE.replace(START, START + "        await node.sleep(1)\n"))
    (directory / "no_download.py").write_text(NO_DOWNLOAD)
    experiment = yaml.safe_load(README_FILES["first.yaml"]) | {"algorithms": algorithms, "engine": "sim"} | sections
    experiment["horizon"] |= {"time": "8 s", "target": target, "until_target": True}
    return run(experiment, directory)[1]


def list_warnings(comparison: Comparison) -> list:
    return [caveat for caveat in comparison.caveats if caveat.kind in ("head start", "analysis")]


def measure_delays(comparison: Comparison) -> dict:
    runs = iter_runs(comparison.results, comparison.results.specs)
    return {run.key[0]: measure_download_delay(run, run.end) for run in runs}


@pytest.mark.slow
def test_warning_gives_the_time_that_an_equal_start_saves(tmp_path: Path) -> None:
    comparison = train(tmp_path, ["fedavg", "./no_download.py", "local"], fair=False)
    (warning,) = list_warnings(comparison)
    assert "fair" in warning.action and "send_model" not in warning.action
    saved = comparison.ranking["fedavg"].time.value - comparison.ranking["no_download"].time.value
    assert warning.subject == ("fedavg",) and warning.text.startswith("no_download has")
    assert float(re.search(r"([\d.]+) s ", warning.text)[1]) == pytest.approx(saved, rel=0.05)


@pytest.mark.slow
def test_only_a_custom_download_is_named_by_default(tmp_path: Path) -> None:
    (warning,) = list_warnings(train(tmp_path, ["fedavg", "nbsync", "./from_rank0.py"], "50%"))
    assert warning.subject == ("from_rank0",)
    assert "send_model" in warning.action and "fair" not in warning.action


@pytest.mark.slow
def test_lead_of_the_readme_survives_an_equal_start(tmp_path: Path) -> None:
    target = yaml.safe_load(README_FILES["first.yaml"])["horizon"]["target"]
    comparison = train(tmp_path, ["fedavg", "./my_idea.py", "./no_download.py"], target, seeds="1..3")
    assert list_warnings(comparison) == []
    for seed, time in comparison.ranking["my_idea"].times.items():
        assert comparison.ranking["no_download"].times[seed] > 1.1 * time


@pytest.mark.parametrize(
    "algorithms", [["fedavg"], ["fedavg", "fedprox", "local"], ["./all_reduce.py", "./sleeper.py"]]
)
def test_equal_starts_are_not_mentioned(tmp_path: Path, algorithms: list) -> None:
    assert list_warnings(train(tmp_path, algorithms, "50%")) == []


def test_only_the_first_download_counts(tmp_path: Path) -> None:
    """Workers also wait to be sampled, or for their turn. A model of two windows takes 1.5 round trips."""
    delays = measure_delays(train(tmp_path, [{"fedavg": {"fraction": 0.75}}, "groups_in_turn"], "70%", fair=False))
    assert list(delays.values()) == pytest.approx([1.5 * 0.21] * 2, rel=0.05)


@pytest.mark.slow
def test_all_reduce_waits_for_the_last_download(tmp_path: Path) -> None:
    comparison = train(tmp_path, ["./from_rank0.py", "./all_reduce.py"], "70%")
    last_download = comparison.results.messages.query("tag == 'start'")["arrived"].max()
    assert measure_delays(comparison) == {"from_rank0": pytest.approx(last_download, rel=0.05), "all_reduce": None}


@pytest.mark.exhaustive
def test_straggler_beside_the_server_hides_the_download(tmp_path: Path) -> None:
    comparison = train(
        tmp_path, ["fedavg", "./no_download.py"], "40%", compute={"step": "20 ms", "slowdown": {"w1": 5}}, fair=False
    )
    assert comparison.ranking["fedavg"].time.value == pytest.approx(comparison.ranking["no_download"].time.value)
    assert list_warnings(comparison) == []


@pytest.mark.exhaustive
def test_late_join_is_no_download(tmp_path: Path) -> None:
    failures = {"w4": {"joins": "0.5 s"}}
    delays = measure_delays(train(tmp_path, ["nbsync", "adpsgd"], "90%", failures=failures))
    assert delays == {"nbsync": None, "adpsgd": None}


@pytest.mark.exhaustive
def test_activations_are_no_download(tmp_path: Path) -> None:
    network = {"preset": "star", "workers": 2, "links": {"bandwidth": "20 Mbit/s", "rtt": "200 ms"}}
    delays = measure_delays(train(tmp_path, ["pipeline", "splitfed"], network=network, fair=False))
    assert delays == {"pipeline": None, "splitfed": None}
