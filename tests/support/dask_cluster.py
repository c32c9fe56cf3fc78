"""A Dask cluster on the loopback interface, and a `testbed run` client for it."""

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

from tests.support.orphans import ROOT, read_cmdline, wait_until
from tests.support.timeout import TIMEOUT

QUIET_ENV = {
    "DASK_DISTRIBUTED__DASHBOARD__LINK": "",
    "DASK_DISTRIBUTED__LOGGING__DISTRIBUTED": "warning",
    # By default, each idle process wakes more than 100 times a second to monitor itself.
    "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
    "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "500ms",
    "DASK_DISTRIBUTED__ADMIN__SYSTEM_MONITOR__INTERVAL": "5s",
}


def _list_all_children(pid: int) -> list[int]:
    """Return the PIDs of the children of all threads of a process."""
    contents = [file.read_text() for file in Path(f"/proc/{pid}/task").glob("*/children")]
    return [int(child) for text in contents for child in text.split()]


class DaskCluster:
    """A scheduler and single-threaded workers, with `root` as their working directory."""

    def __init__(self, root: Path) -> None:
        self._root, self._file = root, root / "scheduler.json"
        self._temp_dir = Path(tempfile.mkdtemp(prefix="dask-"))  # Unix socket paths must be short
        self.workers: list[subprocess.Popen[bytes]] = []
        self._scheduler = self._start("scheduler", "--host", "127.0.0.1", "--port", "0")
        assert wait_until(lambda: bool(self._file.exists() and self._file.read_text()), TIMEOUT)
        self.address: str = json.loads(self._file.read_text())["address"]
        self._client = Client(self.address, set_as_default=False)

    def add_worker(self, project: Path = ROOT) -> subprocess.Popen[bytes]:
        """Start a worker that imports the testbed from `project`. It has no nanny, so it is never restarted."""
        self.workers.append(
            self._start("worker", "--host", "127.0.0.1", "--nthreads", "1", "--no-nanny", project=project)
        )
        return self.workers[-1]

    def find_worker(self, pid: int) -> subprocess.Popen[bytes]:
        """Return the worker that is an ancestor of a process."""
        by_pid = {worker.pid: worker for worker in self.workers}
        while pid not in by_pid:
            pid = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        return by_pid[pid]

    def list_tasks(self) -> list[int]:
        """Return the PIDs of the running task processes."""
        alive = [worker.pid for worker in self.workers if worker.poll() is None]
        return [
            child
            for pid in alive
            for child in _list_all_children(pid)
            if "testbed.runner.cluster.task_main" in read_cmdline(child)
        ]

    def count_workers(self) -> int:
        """Return the number of workers registered with the scheduler."""
        return len(self._client.nthreads())

    def close(self) -> None:
        self._client.close()
        for process in (*self.workers, self._scheduler):
            process.kill()
            process.wait()
        shutil.rmtree(self._temp_dir, ignore_errors=True)

    def _start(self, subcommand: str, *options: str, project: Path = ROOT) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            [sys.executable, "-m", "dask", subcommand, "--scheduler-file", str(self._file), "--no-dashboard", *options],
            cwd=self._root, stdin=subprocess.DEVNULL,
            env={**os.environ, **QUIET_ENV, "PYTHONPATH": str(project), "TMPDIR": str(self._temp_dir)},
        )  # fmt: skip

    @property
    def workdirs(self) -> list[Path]:
        """Working directories of runs that have not been cleaned up."""
        return list(self._temp_dir.glob("*wan-testbed-run-*"))


@contextmanager
def dask_cluster(root: Path, workers: int) -> Iterator[DaskCluster]:
    """Start a cluster, and shut it down on exit."""
    root.mkdir(exist_ok=True)
    cluster = DaskCluster(root)
    try:
        for _ in range(workers):
            cluster.add_worker()
        assert wait_until(lambda: cluster.count_workers() == workers, TIMEOUT)
        yield cluster
    finally:
        cluster.close()


class ClusterCommand:
    """A `testbed run x.yaml --cluster ADDRESS` process in a project directory. It draws no report."""

    def __init__(self, project: Path, address: str) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.without_report", "run", "x.yaml", "--cluster", address],
            cwd=project, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
        )  # fmt: skip

    def read_stderr_line(self) -> str:
        """Read the next line from stderr."""
        assert self._process.stderr is not None
        return self._process.stderr.readline()

    def interrupt(self) -> None:
        self._process.send_signal(signal.SIGINT)

    def wait(self) -> tuple[int, str, str]:
        """Wait for the process and return its exit code and its remaining stdout and stderr."""
        stdout, stderr = self._process.communicate(timeout=TIMEOUT)
        return self._process.returncode, stdout, stderr
