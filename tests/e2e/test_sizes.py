"""Ten times the usual size. The kernel enforces limits, which are ten times what is needed where time is meant."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from testbed.engines.virtual.kernel.build import find_kernel
from testbed.record.results import load_results
from testbed.record.run_dir import RunFolder
from testbed.record.tables import write_rows
from testbed.runner.loading import read_experiment
from tests.support.orphans import ROOT
from tests.support.result_factory import MadeUp

GB = 2**30
REST = """
compute: {step: 40 ms}
algorithms: [fedavg]
horizon: {time: 2 s, evaluate_every: 1 s, target: 80%}
"""


@dataclass(frozen=True)
class Ended:
    """A command that has ended."""

    code: int
    said: str
    peak: int
    """bytes that the largest of its processes had in memory."""


def limited(folder: Path, *arguments: str, seconds: int, memory: int, **environment: str) -> Ended:
    """`testbed ARGUMENTS`. The kernel refuses each process more memory, and ends it after so many processor seconds."""
    limits = ["prlimit", f"--cpu={seconds}", f"--data={memory}"]
    process = subprocess.Popen(
        [*limits, sys.executable, "-m", "testbed", *arguments], cwd=folder, text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, env={**os.environ, "PYTHONPATH": str(ROOT), **environment},
    )  # fmt: skip
    with process:
        assert process.stdout is not None
        said = process.stdout.read()
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    return Ended(process.returncode, said, 1024 * used.ru_maxrss)


def test_three_thousand_sites_are_checked(tmp_path: Path) -> None:
    sites = "".join(f"    s{n}: {{hosts: [w{n}]}}\n" for n in range(3000))
    links = "".join(f"    - {{between: [hub, s{n}], rate: 20 Mbit/s, rtt: 20 ms}}\n" for n in range(3000))
    network = f"network:\n  server: server\n  sites:\n    hub: {{hosts: [server]}}\n{sites}  links:\n{links}"
    load = "workload: {data: fashion-mnist, model: softmax, batch: 8, lr: 0.1}"
    (tmp_path / "x.yaml").write_text(network + load + REST + "engine: sim\n")
    ended = limited(tmp_path, "check", "x.yaml", seconds=10, memory=GB)
    assert (ended.code, ended.said.partition(" workers")[0]) == (0, "x.yaml: 1 run of fedavg over 1 seed, 3,000"), ended


def test_a_thousand_combinations_are_compared(tmp_path: Path) -> None:
    """In each, the accuracy grows by a percent a second, so the target comes at 80 s."""
    rates = ", ".join(f"{1000 + number} kbit/s" for number in range(1000))
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, rtt: 20 ms}}\n"
        "workload: {data: digits, model: softmax, batch: 32, lr: 0.1}\ncompute: {step: 40 ms}\nalgorithms: [fedavg]\n"
        "horizon: {time: 120 s, evaluate_every: 2 s, target: 80%}\nengine: sim\n"
        f"matrix: {{network.links.rate: [{rates}]}}\n"
    )
    rows = MadeUp("fedavg", 1, [(float(t), t / 100) for t in range(0, 90, 2)], [(1.0, 1000)]).rows()
    for run in read_experiment(tmp_path / "x.yaml").runs:
        folder = RunFolder.for_run(tmp_path / "results", run)
        folder.begin(run, {})
        for table, content in rows.items():
            write_rows(folder.table(table), table, content)
        folder.finish()
    ended = limited(tmp_path, "report", "x.yaml", seconds=700, memory=4 * GB)
    assert (ended.code, ended.said.count(" 80.0 s")) == (0, 1000), ended.said[-2000:]
    assert "fedavg reaches 80% first in 1000 of 1000 combinations." in ended.said
    assert "of 1000 combinations read" in ended.said  # on the way


OWN = """
import numpy as np

def load():
    images = np.zeros((660_000, 3, 32, 32), np.uint8)
    labels = np.arange(len(images)) % 10
    images[:, 0, 0, 0] = 25 * labels
    return {"train_inputs": images, "train_labels": labels, "test_inputs": images[:1000], "test_labels": labels[:1000]}
"""


def test_two_gigabytes_of_one_s_own_are_in_memory_once(tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text(OWN)
    network = "network: {preset: star, workers: 4, links: {rate: 100 Mbit/s, rtt: 20 ms}}\n"
    load = 'workload: {data: "./mine.py:load", model: softmax, batch: 16, lr: 0.1}'
    (tmp_path / "x.yaml").write_text(network + load + REST + "engine: sim\n")
    with TemporaryDirectory(dir=tmp_path) as cache:  # pytest would keep the copy of the data that it gets
        ended = limited(tmp_path, "run", "x.yaml", seconds=200, memory=3 * GB, XDG_CACHE_HOME=cache)
    assert ended.code == 0, ended.said
    found = load_results(tmp_path / "results", "x")
    assert found.classes.groupby("label")["samples"].sum().tolist() == [66_000] * 10


def test_two_hundred_and_fifty_workers_train_in_a_guest(tmp_path: Path) -> None:
    """Each worker's process has 48 MB of the guest's memory."""
    if find_kernel() is None:
        pytest.skip("the guest kernel is not built: make setup")
    network = "network: {preset: star, workers: 250, links: {rate: 20 Mbit/s, rtt: 20 ms}}\n"
    load = "workload: {data: digits, model: softmax, batch: 4, lr: 0.1}"
    (tmp_path / "x.yaml").write_text(network + load + REST)
    ended = limited(tmp_path, "run", "x.yaml", seconds=1000, memory=4 * GB)
    assert ended.code == 0, ended.said
    sent = load_results(tmp_path / "results", "x").messages
    assert sent[sent["target"] == "server"]["source"].nunique() == 250
    assert ended.peak < 250 * 48e6
