"""Tests of cluster runs: reproducibility, worker loss, interrupts and version mismatches."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import user_project
from tests.support.cli import run_cli, run_without_report
from tests.support.dask_cluster import ClusterCommand, DaskCluster, dask_cluster
from tests.support.orphans import ROOT, wait_until

pytestmark = pytest.mark.timeout(900)

BLOCKING_ALGORITHM = '''\
"""Record the PID and block while the gate file exists, except in the smoke test."""

import os
import sys
import time
from pathlib import Path

from gate_path import GATE
from testbed.api import Algorithm, Node, NoHyper


class Stuck(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        while GATE.exists() and "smoke_test" not in sys.argv[0]:
            # A file would be listed in env.json, but only for the runs that had to wait.
            (GATE.parent / "entered" / str(os.getpid())).mkdir(exist_ok=True)
            time.sleep(0.1)
'''

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: ./mine.py:load, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, ./stuck.py]
seeds: [1, 2]
horizon: {time: 2 s, evaluate_every: 1 s, target: 90%}
engine: sim
"""
MATRIX = "matrix: {workload.lr: [0.1, 0.2]}\n"

DATA_LOADER = '''\
"""Two linearly separable classes."""

import numpy as np


def load():
    x = np.random.default_rng(1).normal(size=(300, 4)).astype("float32")
    y = (x[:, 0] > 0).astype("int64")
    return {"train_inputs": x[:200], "train_labels": y[:200], "test_inputs": x[200:], "test_labels": y[200:]}
'''


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the tests' code and data out of the user's cache."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """An experiment with custom code. Half of its runs block while the gate file exists."""
    root = tmp_path / "project"
    (root / "entered").mkdir(parents=True)
    (root / "gate").touch()
    (root / "stuck.py").write_text(BLOCKING_ALGORITHM)
    (root / "gate_path.py").write_text(f"from pathlib import Path\n\nGATE = Path({str(root / 'gate')!r})\n")
    (root / "mine.py").write_text(DATA_LOADER)
    (root / "x.yaml").write_text(EXPERIMENT)
    return root


@pytest.fixture
def modified_source(tmp_path: Path) -> Path:
    """A copy of the project with one line added."""
    copy = tmp_path / "copy"
    for name in ("testbed", "algorithms", "topologies"):
        shutil.copytree(ROOT / name, copy / name)
    with (copy / "testbed" / "engines" / "sim" / "flow" / "tcp" / "cwnd.py").open("a") as file:
        file.write("# another line\n")
    return copy


def list_blocked_pids(project: Path) -> list[int]:
    return [int(path.name) for path in (project / "entered").iterdir()]


def read_outputs(results: Path) -> dict[str, bytes]:
    """Read the output files of all runs, except for the non-deterministic progress file."""
    paths = {str(path.relative_to(results)): path for path in results.glob("**/seed=*/**/*") if path.is_file()}
    return {name: path.read_bytes() for name, path in paths.items() if path.name != "progress.json"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[DaskCluster]:
    with dask_cluster(tmp_path / "dask", workers=1) as instance:
        yield instance


def test_sweep_survives_killed_worker(project: Path, tmp_path: Path) -> None:
    (project / "x.yaml").write_text(EXPERIMENT + MATRIX)
    with dask_cluster(tmp_path / "dask", workers=3) as cluster:
        client = ClusterCommand(project, cluster.address)
        assert wait_until(lambda: len(list_blocked_pids(project)) >= 2, 120)
        victim = list_blocked_pids(project)[0]
        cluster.find_worker(victim).kill()
        assert "lost Dask worker tcp://127.0.0.1:" in client.read_stderr_line()
        assert wait_until(lambda: not Path(f"/proc/{victim}").exists(), 60)
        (project / "gate").unlink()
        code, stdout, stderr = client.wait()
    assert (code, stderr) == (0, "")
    assert stdout.count(": done, ") == 8  # 2 algorithms x 2 seeds x 2 learning rates, each reported once
    assert len(list((project / "results").glob("**/seed=*/DONE"))) == 8

    cluster_outputs = read_outputs(project / "results")
    shutil.rmtree(project / "results")
    local = run_without_report(project, "x.yaml")
    assert (local.returncode, local.stderr) == (0, "")
    assert read_outputs(project / "results") == cluster_outputs


def test_interrupt_stops_remote_runs(project: Path, cluster: DaskCluster) -> None:
    first = ClusterCommand(project, cluster.address)
    assert wait_until(lambda: bool(list_blocked_pids(project)), 120)
    first.interrupt()
    code, _, stderr = first.wait()
    message, _, _ = stderr.partition("Partial result, from ")  # other runs may have finished by now
    assert (code, message) == (130, "interrupted; finished runs are kept. Rerun the command to resume\n")
    assert wait_until(lambda: not cluster.list_tasks() and not cluster.workdirs, 30)
    assert not any(Path(f"/proc/{pid}").exists() for pid in list_blocked_pids(project))
    failed = [path.read_text() for path in (project / "results").glob("**/FAILED")]
    assert failed == ["interrupted: KeyboardInterrupt\n"]

    (project / "gate").unlink()
    code, _, stderr = ClusterCommand(project, cluster.address).wait()
    assert (code, stderr) == (0, "")
    assert len(list((project / "results").glob("**/seed=*/DONE"))) == 4


def test_excludes_mismatched_worker(project: Path, cluster: DaskCluster, modified_source: Path) -> None:
    # The worker joins during a command.
    client = ClusterCommand(project, cluster.address)
    assert wait_until(lambda: bool(list_blocked_pids(project)), 120)
    cluster.add_worker(modified_source)
    assert "testbed/engines/sim/flow/tcp/cwnd.py differs on the worker" in client.read_stderr_line()
    (project / "gate").unlink()
    code, stdout, stderr = client.wait()
    assert (code, stderr, stdout.count(": done, ")) == (0, "", 4)
    shutil.rmtree(project / "results")
    for marker in (project / "entered").iterdir():
        marker.rmdir()
    (project / "gate").touch()

    # It is present at the start of the next one.
    assert cluster.count_workers() == 2
    (project / "small.yaml").write_text(EXPERIMENT.replace(", ./stuck.py", "").replace("[1, 2]", "[1]"))
    result = run_without_report(project, "small.yaml", "--results", "small", TESTBED_CLUSTER=cluster.address)
    assert result.returncode == 0, result.stderr
    assert result.stderr.count("excluded Dask worker ") == result.stderr.count("cwnd.py differs on the worker") == 1
    assert len(list((project / "small").glob("**/seed=*/DONE"))) == 1

    cluster.workers[0].kill()  # leaves no usable worker
    assert wait_until(lambda: cluster.count_workers() == 1, 30)
    result = run_cli(project, "run", "x.yaml", TESTBED_CLUSTER=cluster.address)
    assert (result.returncode, result.stdout) == (2, "")
    machine, _, error = result.stderr.partition(" (tcp://127.0.0.1:")
    assert machine == os.uname().nodename
    assert "): testbed/engines/sim/flow/tcp/cwnd.py differs on the worker; " in error
    assert not (project / "results").exists() and list_blocked_pids(project) == []


def test_workers_receive_every_kind_of_dependency(cluster: DaskCluster, tmp_path: Path) -> None:
    root = tmp_path / "project"
    seen = tmp_path / "seen"
    user_project.write_project(root, seen)
    arguments = ["v2.yaml", "--engine", "sim", "--only", "main", "--cluster", cluster.address]
    search_path = f"{ROOT}:{root / 'src'}"  # the worker lacks this
    result = run_without_report(root, *arguments, PYTHONPATH=search_path)
    assert result.returncode == 0, result.stdout + result.stderr
    assert wait_until(lambda: not cluster.list_tasks(), 30)  # they end with the command
    for role, values in user_project.read_values(seen, "v2", root / "results/v2-sim/main/seed=1").items():
        assert values == {name: user_project.get_value("v2", role, name) for name in user_project.DEPENDENCIES}
    result = run_without_report(root, *arguments, PYTHONPATH=search_path)
    assert "already done" in result.stdout + result.stderr
    (root / "v2/algorithm/settings.json").write_text("1")
    result = run_without_report(root, *arguments, "--dry-run", PYTHONPATH=search_path)
    assert "the algorithm input settings.json changed; repeating 1 run." in result.stderr
