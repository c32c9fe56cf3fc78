"""Runs on a cluster: the same results as without one, whoever is lost, and nobody who would make others."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli import command
from tests.support.dask_cluster import ClusterCommand, DaskCluster, dask_cluster
from tests.support.orphans import ROOT, wait_until

STUCK = '''\
"""Worker w1 is stuck while a file is there, and leaves its process number. A first try of it is not."""

import os
import sys
import time
from pathlib import Path

from beside import GATE
from testbed.api import Algorithm, Node, NoHyper


class Stuck(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        while GATE.exists() and "smoke_test" not in sys.argv[0]:
            (GATE.parent / "entered" / str(os.getpid())).touch()
            time.sleep(0.01)
'''

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: ./mine.py:load, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, ./stuck.py]
seeds: [1, 2]
horizon: {time: 2 s, evaluate_every: 1 s, target: 10%}
engine: sim
"""
MATRIX = "matrix: {workload.lr: [0.1, 0.2, 0.3]}\n"

DATA = '''\
"""Two classes that a line parts."""

import numpy as np


def load():
    x = np.random.default_rng(1).normal(size=(300, 4)).astype("float32")
    y = (x[:, 0] > 0).astype("int64")
    return {"train_inputs": x[:200], "train_labels": y[:200], "test_inputs": x[200:], "test_labels": y[200:]}
'''


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Code and data of these tests do not stay in the user's."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """An experiment with code of the user's own, half of whose runs are stuck as long as there is a gate."""
    folder = tmp_path / "project"
    (folder / "entered").mkdir(parents=True)
    (folder / "gate").touch()
    (folder / "stuck.py").write_text(STUCK)
    (folder / "beside.py").write_text(f"from pathlib import Path\n\nGATE = Path({str(folder / 'gate')!r})\n")
    (folder / "mine.py").write_text(DATA)
    (folder / "x.yaml").write_text(EXPERIMENT)
    return folder


@pytest.fixture
def other_code(tmp_path: Path) -> Path:
    """A copy of this project in which one line is another."""
    copy = tmp_path / "copy"
    for name in ("testbed", "algorithms", "topologies"):
        shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
    with (copy / "testbed" / "engines" / "sim" / "tcp" / "cwnd.py").open("a") as file:
        file.write("# another line\n")
    return copy


def stuck_processes(project: Path) -> list[int]:
    return [int(path.name) for path in (project / "entered").iterdir()]


def files(results: Path) -> dict[str, bytes]:
    """All that runs leave, but for how they went."""
    found = {str(path.relative_to(results)): path for path in results.glob("**/seed=*/*")}
    return {name: path.read_bytes() for name, path in found.items() if path.name != "progress.json"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[DaskCluster]:
    with dask_cluster(tmp_path / "dask", workers=1) as one:
        yield one


def test_a_sweep_survives_a_worker_that_is_killed(project: Path, tmp_path: Path) -> None:
    (project / "x.yaml").write_text(EXPERIMENT + MATRIX)
    with dask_cluster(tmp_path / "dask", workers=3) as three:
        running = ClusterCommand(project, three.address)
        assert wait_until(lambda: bool(stuck_processes(project)), 120)
        unlucky = stuck_processes(project)[0]
        three.worker_of(unlucky).kill()
        assert "lost Dask worker tcp://127.0.0.1:" in running.complaint()
        assert wait_until(lambda: not Path(f"/proc/{unlucky}").exists())
        (project / "gate").unlink()
        code, said, complaints = running.end()
    assert (code, complaints) == (0, "")
    assert said.count(": done, ") == 12  # 2 algorithms, 2 seeds, 3 learning rates: each came back once
    assert len(list((project / "results").glob("**/seed=*/DONE"))) == 12

    on_the_cluster = files(project / "results")
    shutil.rmtree(project / "results")
    alone = command(project, "run", "x.yaml")
    assert (alone.returncode, alone.stderr) == (0, "")
    assert files(project / "results") == on_the_cluster


def test_an_interrupted_command_ends_its_runs_everywhere(project: Path, cluster: DaskCluster) -> None:
    first = ClusterCommand(project, cluster.address)
    assert wait_until(lambda: bool(stuck_processes(project)), 120)
    first.interrupt()
    code, _, complaints = first.end()
    assert (code, complaints) == (130, "interrupted; finished runs are kept. Rerun the command to resume\n")
    assert wait_until(lambda: not cluster.errands() and not cluster.left, 30)
    assert not any(Path(f"/proc/{pid}").exists() for pid in stuck_processes(project))
    failed = [path.read_text() for path in (project / "results").glob("**/FAILED")]
    assert failed == ["interrupted: KeyboardInterrupt\n"]

    (project / "gate").unlink()
    code, _, complaints = ClusterCommand(project, cluster.address).end()
    assert (code, complaints) == (0, "")
    assert len(list((project / "results").glob("**/seed=*/DONE"))) == 4


def test_a_worker_with_other_code_is_refused_before_anything_is_sent(
    project: Path, cluster: DaskCluster, other_code: Path
) -> None:
    cluster.join(other_code)
    assert wait_until(lambda: cluster.count() == 2, 30)
    done = command(project, "run", "x.yaml", TESTBED_CLUSTER=cluster.address)
    assert (done.returncode, done.stdout) == (2, "")
    machine, _, fault = done.stderr.partition(" (tcp://127.0.0.1:")
    assert machine == os.uname().nodename
    assert "): testbed/engines/sim/tcp/cwnd.py differs on the worker; " in fault
    assert not (project / "results").exists() and stuck_processes(project) == []


def test_a_worker_with_other_code_that_joins_later_gets_no_run(
    project: Path, cluster: DaskCluster, other_code: Path
) -> None:
    running = ClusterCommand(project, cluster.address)
    assert wait_until(lambda: bool(stuck_processes(project)), 120)
    cluster.join(other_code)
    assert "testbed/engines/sim/tcp/cwnd.py differs on the worker" in running.complaint()
    (project / "gate").unlink()
    code, said, complaints = running.end()
    assert (code, complaints, said.count(": done, ")) == (0, "", 4)
