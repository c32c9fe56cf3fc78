"""Scalability tests of large inputs under resource limits. CPU time limits have about a tenfold margin."""

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.record.results import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.loading import read_experiment
from tests.support.orphans import ROOT
from tests.support.result_factory import FakeRun

GB = 2**30
COMMON_SECTIONS = """
compute: {step: 40 ms}
algorithms: [fedavg]
horizon: {time: 2 s, evaluate_every: 1 s, target: 80%}
"""


@dataclass(frozen=True)
class CommandResult:
    """Exit code, output and memory usage of a command."""

    code: int
    output: str
    peak_rss: int
    """Peak resident set size of the largest process, in bytes."""


def run_with_limits(cwd: Path, *arguments: str, seconds: int, memory: int, **environment: str) -> CommandResult:
    """Run `testbed` with per-process limits on CPU seconds and bytes of memory."""
    limits = ["prlimit", f"--cpu={seconds}", f"--data={memory}"]
    process = subprocess.Popen(
        [*limits, sys.executable, "-m", "testbed", *arguments], cwd=cwd, text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, env={**os.environ, "PYTHONPATH": str(ROOT), **environment},
    )  # fmt: skip
    with process:
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    return CommandResult(process.returncode, output, 1024 * usage.ru_maxrss)


def test_check_with_3000_sites(tmp_path: Path) -> None:
    sites = "".join(f"    s{n}: {{hosts: [w{n}]}}\n" for n in range(3000))
    links = "".join(f"    - {{between: [hub, s{n}], bandwidth: 20 Mbit/s, rtt: 20 ms}}\n" for n in range(3000))
    network = f"network:\n  server: server\n  sites:\n    hub: {{hosts: [server]}}\n{sites}  links:\n{links}"
    workload = "workload: {data: fashion-mnist, model: softmax, batch_size: 8, lr: 0.1}"
    (tmp_path / "x.yaml").write_text(network + workload + COMMON_SECTIONS + "engine: sim\n")
    result = run_with_limits(tmp_path, "check", "x.yaml", seconds=10, memory=GB)
    assert (result.code, result.output.partition(" workers")[0]) == (0, "x.yaml: 1 run of fedavg over 1 seed, 3,000"), (
        result
    )


def test_report_with_100_configurations(tmp_path: Path) -> None:
    """Accuracy rises by one percentage point per second, so every run reaches the target at 80 s.

    `benchmarks/report.py --configurations 1000` measures the largest sweep that an experiment may have.
    """
    rates = ", ".join(f"{1000 + index} kbit/s" for index in range(100))
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}\n"
        "workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}\n"
        "compute: {step: 40 ms}\nalgorithms: [fedavg]\n"
        "horizon: {time: 120 s, evaluate_every: 2 s, target: 80%}\nengine: sim\n"
        f"matrix: {{network.links.bandwidth: [{rates}]}}\n"
    )
    rows = FakeRun("fedavg", 1, [(float(t), t / 100) for t in range(0, 90, 2)], [(1.0, 1000)]).build_rows()
    for run in read_experiment(tmp_path / "x.yaml").runs:
        run_dir = RunDir.for_run(tmp_path / "results", run)
        run_dir.begin(run, {})
        for table, content in rows.items():
            write_rows(run_dir.table_path(table), table, content)
        run_dir.finish()
    result = run_with_limits(tmp_path, "report", "x.yaml", seconds=150, memory=2 * GB)
    assert (result.code, result.output.count(" 80 s")) == (0, 100), result.output[-2000:]
    assert "FedAvg reaches 80% in 100 of 100 configurations." in result.output


DATA_LOADER = """
import numpy as np

def load():
    images = np.zeros((660_000, 3, 32, 32), np.uint8)
    labels = np.arange(len(images)) % 10
    images[:, 0, 0, 0] = 25 * labels
    return {"train_inputs": images, "train_labels": labels, "test_inputs": images[:1000], "test_labels": labels[:1000]}
"""


def test_large_custom_dataset_is_not_duplicated_in_memory(tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text(DATA_LOADER)
    network = "network: {preset: star, workers: 4, links: {bandwidth: 100 Mbit/s, rtt: 20 ms}}\n"
    workload = 'workload: {data: "./mine.py:load", model: softmax, batch_size: 16, lr: 0.1}'
    (tmp_path / "x.yaml").write_text(network + workload + COMMON_SECTIONS + "engine: sim\n")
    with TemporaryDirectory(dir=tmp_path) as cache:  # pytest would otherwise retain the 2 GB cached dataset
        result = run_with_limits(tmp_path, "run", "x.yaml", seconds=200, memory=3 * GB, XDG_CACHE_HOME=cache)
    assert result.code == 0, result.output
    results = load_results(tmp_path / "results", "x")
    assert results.classes.groupby("label")["samples"].sum().tolist() == [66_000] * 10


@pytest.mark.timeout(1200)
def test_virtual_run_with_250_workers(tmp_path: Path) -> None:
    """The guest has 48 MB of memory per worker process."""
    if find_kernel() is None:
        pytest.skip("the guest kernel is not built: make setup")
    network = "network: {preset: star, workers: 250, links: {bandwidth: 20 Mbit/s, rtt: 20 ms}}\n"
    workload = "workload: {data: digits, model: softmax, batch_size: 4, lr: 0.1}"
    (tmp_path / "x.yaml").write_text(network + workload + COMMON_SECTIONS)
    result = run_with_limits(tmp_path, "run", "x.yaml", seconds=1000, memory=4 * GB)
    assert result.code == 0, result.output
    messages = load_results(tmp_path / "results", "x").messages
    assert messages[messages["target"] == "server"]["source"].nunique() == 250
    assert result.peak_rss < 250 * 48e6
