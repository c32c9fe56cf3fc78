"""A Dask cluster of processes on this machine's loopback, and commands that use it."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from distributed import Client

from tests.support.orphans import ROOT, command_line, wait_until

QUIET = {"DASK_DISTRIBUTED__DASHBOARD__LINK": "", "DASK_DISTRIBUTED__LOGGING__DISTRIBUTED": "warning"}


def started_by(pid: int) -> list[int]:
    """Children of a process, whichever of its threads has started them."""
    listed = [file.read_text() for file in Path(f"/proc/{pid}/task").glob("*/children")]
    return [int(child) for text in listed for child in text.split()]


class DaskCluster:
    """A scheduler, and workers of one run each. Their files lie in `folder`."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._file = folder, folder / "scheduler.json"
        self._temporary = Path(tempfile.mkdtemp(prefix="dask-"))  # a short name, as sockets lie in there
        self.workers: list[subprocess.Popen[bytes]] = []
        self._scheduler = self._start("scheduler", "--host", "127.0.0.1", "--port", "0")
        assert wait_until(lambda: bool(self._file.exists() and self._file.read_text()), 30)
        self.address: str = json.loads(self._file.read_text())["address"]

    def join(self, project: Path = ROOT) -> subprocess.Popen[bytes]:
        """A worker with the code of `project`. Without a nanny: nobody starts it again."""
        self.workers.append(
            self._start("worker", "--host", "127.0.0.1", "--nthreads", "1", "--no-nanny", project=project)
        )
        return self.workers[-1]

    def worker_of(self, pid: int) -> subprocess.Popen[bytes]:
        """The worker that the process comes from."""
        by_pid = {worker.pid: worker for worker in self.workers}
        while pid not in by_pid:
            pid = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        return by_pid[pid]

    def errands(self) -> list[int]:
        """Processes that workers have started and that still go."""
        alive = [worker.pid for worker in self.workers if worker.poll() is None]
        return [
            child for pid in alive for child in started_by(pid) if "testbed.cluster.task_main" in command_line(child)
        ]

    def count(self) -> int:
        """How many workers the scheduler knows."""
        with Client(self.address, set_as_default=False) as client:
            return len(client.nthreads())

    def close(self) -> None:
        for process in (*self.workers, self._scheduler):
            process.kill()
            process.wait()
        shutil.rmtree(self._temporary, ignore_errors=True)

    def _start(self, what: str, *options: str, project: Path = ROOT) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            [sys.executable, "-m", "dask", what, "--scheduler-file", str(self._file), "--no-dashboard", *options],
            cwd=self._folder, stdin=subprocess.DEVNULL,
            env={**os.environ, **QUIET, "PYTHONPATH": str(project), "TMPDIR": str(self._temporary)},
        )  # fmt: skip

    @property
    def left(self) -> list[Path]:
        """Private folders of runs."""
        return list(self._temporary.glob("*wan-testbed-run-*"))


@contextmanager
def dask_cluster(folder: Path, workers: int) -> Iterator[DaskCluster]:
    """The cluster; its processes end with the body."""
    folder.mkdir(exist_ok=True)
    cluster = DaskCluster(folder)
    try:
        for _ in range(workers):
            cluster.join()
        assert wait_until(lambda: cluster.count() == workers, 60)
        yield cluster
    finally:
        cluster.close()


class ClusterCommand:
    """`testbed run x.yaml --cluster ADDRESS` in a project's folder."""

    def __init__(self, project: Path, address: str) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-m", "testbed", "run", "x.yaml", "--cluster", address], cwd=project, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
        )  # fmt: skip

    def complaint(self) -> str:
        """The next line that it says to stderr."""
        assert self._process.stderr is not None
        return self._process.stderr.readline()

    def interrupt(self) -> None:
        self._process.send_signal(signal.SIGINT)

    def end(self) -> tuple[int, str, str]:
        """Exit code, and what it has said since."""
        said, complaints = self._process.communicate(timeout=240)
        return self._process.returncode, said, complaints
