"""A private Dask cluster within the current Slurm job: a scheduler in this process, and a worker in each task."""

import ipaddress
import json
import logging
import os
import re
import socket
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from typing import Any

from distributed import Client
from distributed.comm.addressing import get_address_host_port

from testbed.errors import UserError
from testbed.paths import get_cache_dir
from testbed.runner.cluster.fingerprint import Fingerprint
from testbed.runner.cluster.private_dask import TemporaryKey, open_private_scheduler
from testbed.runner.cluster.validation import require_job
from testbed.runner.cluster.worker_pool import POLL_INTERVAL, WorkerPool
from testbed.system.locks import supports_locks
from testbed.system.slurm import count_tasks, list_node_cpus

log = logging.getLogger(__name__)
EXIT_TIMEOUT = 20.0
"""Seconds for `srun` to end after the scheduler has closed, and again after SIGTERM."""
PREPARATION_TIMEOUT = 3600.0
"""Seconds for the first worker to check its machine, which includes loading any custom dataset."""
STRAGGLER_TIMEOUT = 60.0
"""Seconds for the other tasks to join once a worker is usable. Later ones receive only the remaining runs."""
MAX_QUOTED_LINES = 4
LOOPBACK = "127.0.0.1"
SRUN_OPTIONS = (
    "--job-name=testbed",
    "--overlap",  # the command itself may be a step of the job
    "--export=ALL",
    "--mpi=none",
    "--input=all",
    # The other workers continue if one ends, or its node fails.
    "--kill-on-bad-exit=0",
    "--wait=0",
    "--no-kill",
)
_SLURM_ERROR = re.compile(r"(srun|slurmstepd\S*): error: ")


class JobStep:
    """The `srun` process whose tasks are the workers. They receive the key on standard input, so no file keeps it."""

    def __init__(self, address: str, key: TemporaryKey) -> None:
        command = ["srun", *SRUN_OPTIONS]
        if cpus := os.environ.get("SLURM_CPUS_PER_TASK"):  # some versions of srun do not inherit it
            command.append(f"--cpus-per-task={cpus}")
        command += [sys.executable, "-m", "testbed.runner.cluster.slurm_worker", address]
        try:
            self._process = subprocess.Popen(
                command,
                env=_build_environment(),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                start_new_session=True,  # only the command handles Ctrl-C
            )
        except OSError as error:
            raise UserError(f"cannot execute srun ({error.strerror}); add Slurm's commands to PATH") from None
        self._last_lines: deque[str] = deque(maxlen=MAX_QUOTED_LINES)
        self._errors: deque[str] = deque()
        self._reader = threading.Thread(target=self._read_output, name="srun", daemon=True)
        self._reader.start()
        assert self._process.stdin is not None
        with suppress(BrokenPipeError), self._process.stdin as stdin:  # `check` reports an early exit
            stdin.write(json.dumps(asdict(key)).encode() + b"\n")

    def _read_output(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            for raw_line in output:
                line = raw_line.decode(errors="replace").rstrip()
                log.debug("worker output: %s", line)
                if not line or line.startswith((" ", "Traceback")) or line in self._last_lines:
                    continue
                if _SLURM_ERROR.match(line):
                    self._errors.append(line)
                # srun reports the exit of every node's tasks, which would displace the cause.
                if not (self._last_lines and "Exited with exit code" in line):
                    self._last_lines.append(line)

    def quote_output(self) -> str:
        """Return the last lines that `srun` and the workers have printed."""
        return "; ".join(self._last_lines.copy()) or "no output"

    def check(self, has_workers: bool) -> None:
        """Log Slurm's errors about single tasks, provided that other tasks are working.

        Raises:
            ChildProcessError: If `srun` has ended.
        """
        code = self._process.poll()
        if code is not None:
            self._reader.join(1.0)
            raise ChildProcessError(f"srun exited with code {code} ({self.quote_output()})")
        while has_workers and self._errors:
            log.warning("%s", self._errors.popleft())

    def stop(self) -> None:
        """Wait for the dismissed workers, and have Slurm kill any that remain."""
        try:
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(EXIT_TIMEOUT)
        finally:
            self._process.terminate()
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(EXIT_TIMEOUT)
            self._process.kill()


class JobPool(WorkerPool):
    """The workers of a job step. Unlike those of other clusters, none can join once the step has ended."""

    def __init__(self, client: Client, request: Mapping[str, Any], fingerprint: Fingerprint, step: JobStep) -> None:
        super().__init__(client, request, fingerprint)
        self._step = step
        self._has_locks = supports_locks(get_cache_dir())

    def _list_workers(self) -> dict[str, int]:
        self._step.check(has_workers=bool(self.slots))
        threads = super()._list_workers()
        if self._has_locks or self.slots:
            return threads
        # A probe fills the shared cache. Without locks, the first successful one must do so alone.
        selected = [address for address in threads if address in self._threads]
        if not self._probes:
            selected += sorted(threads.keys() - self._threads.keys())[:1]
        return {address: threads[address] for address in selected}

    def wait_for_start(self) -> list[str]:
        """Wait for a usable worker, and return the errors of rejected workers.

        Raises:
            UserError: If `srun` fails, or no worker responds in time.
        """
        try:
            errors = self.wait_until_ready(PREPARATION_TIMEOUT)
            while not self.slots and self._client.nthreads().keys() - self._threads.keys():
                errors += self.wait_until_ready(PREPARATION_TIMEOUT)
            if any(worker.cores > 1 for worker in self.workers.values()):
                errors += self._wait_for_other_tasks()
        except ChildProcessError as error:
            cause = str(error)
        except TimeoutError:
            cause = f"none responded in time ({self._step.quote_output()})"
        else:
            return errors
        action = f"check that this works in the job: srun {sys.executable} -m testbed --version"
        raise UserError(f"--cluster slurm cannot start its workers: {cause}; {action}")

    def _wait_for_other_tasks(self) -> list[str]:
        """Let the slower tasks join, since a few long runs would otherwise all start in the first."""
        deadline = time.monotonic() + STRAGGLER_TIMEOUT
        while len(self._client.nthreads()) < count_tasks() and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL)
        return self.wait_until_ready()


def _build_environment() -> dict[str, str]:
    """Return this process's variables, without the CPU masks of an enclosing step, which fit only its own node."""
    if "SLURM_STEP_ID" not in os.environ:
        return dict(os.environ)
    return {name: value for name, value in os.environ.items() if not name.startswith("SLURM_CPU_BIND")}


def _choose_addresses() -> tuple[str, str]:
    """Return the address on which the scheduler listens, and the host to which the workers connect."""
    if len(list_node_cpus()) == 1 and "SLURMD_NODENAME" in os.environ:  # this is the job's only node
        return LOOPBACK, LOOPBACK
    name = socket.gethostname()
    with suppress(OSError):
        address = socket.gethostbyname(name)
        if not ipaddress.ip_address(address).is_loopback:
            return address, address
    return "0.0.0.0", name  # only the other nodes know this one's address


@contextmanager
def open_job_cluster() -> Iterator[tuple[Client, JobStep]]:
    """Start the scheduler and the workers, and end them afterwards.

    Raises:
        UserError: If this process is not in a job, or a program is missing.
    """
    require_job()
    key = TemporaryKey.create()
    listen_address, host = _choose_addresses()
    with ExitStack() as workers, open_private_scheduler(listen_address, key) as client:
        _, port = get_address_host_port(client.scheduler_info()["address"])
        step = JobStep(f"tls://{host}:{port}", key)
        workers.callback(step.stop)  # after the scheduler has dismissed them
        yield client, step
