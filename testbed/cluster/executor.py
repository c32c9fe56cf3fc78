"""Execution of runs on a Dask cluster."""

from __future__ import annotations

import logging
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from distributed import Client
from distributed.comm.addressing import get_address_host_port

from testbed.cluster.code_bundle import pack
from testbed.cluster.dispatcher import ClusterEngine
from testbed.cluster.fingerprint import Scope, compute_fingerprint
from testbed.cluster.validation import get_option_name
from testbed.cluster.worker_pool import PROBE_TIMEOUT, WorkerPool, format_exclusion
from testbed.errors import IncompleteError, UserError
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.spec.user_files import list_references
from testbed.workload.datasets.registry import get_dataset_digest

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for the scheduler."""

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class DaskExecutor:
    """Executor backed by Dask workers whose fingerprints match the local machine."""

    address: str
    client: Client
    pool: WorkerPool
    jobs: int | None
    timeout: float
    """Wall-clock timeout per run, in seconds."""
    longest_first = True

    def count_slots(self, engine: str) -> int:
        slots = sum(self.pool.slots.values())
        return min(self.jobs or slots, slots)

    def run(
        self, work: Sequence[tuple[RunSpec, RunDir]], on_progress: Callable[[Progress], None], keep_going: bool
    ) -> int:
        """Execute all runs and return the number of failures."""
        options: dict[str, Any] = {"jobs": self.jobs, "timeout": self.timeout, "keep_going": keep_going}
        try:
            return ClusterEngine(self.client, self.pool, on_progress, log.warning, **options).run(work)
        except (OSError, TimeoutError) as error:
            hint = "finished runs are kept; run the same command again to resume"
            raise IncompleteError(f"lost the cluster at {self.address}: {error}; {hint}") from None


@contextmanager
def connect(
    address: str, runs: Sequence[RunSpec], kernel: Path | None, jobs: int | None, timeout: float
) -> Iterator[DaskExecutor]:
    """Connect to the Dask scheduler at `address`. `kernel` is the local guest kernel, if the runs need one.

    A worker that cannot execute the runs, or whose fingerprint differs from the local one, is excluded with a warning.

    Raises:
        UserError: If no worker is usable.
    """
    with _open_client(address) as client:
        scope = Scope.from_runs(runs)
        pool = WorkerPool(client, _build_probe(runs, scope), compute_fingerprint(scope, kernel))
        if not client.nthreads():
            log.info("waiting for Dask workers at %s; start one: dask worker %s", address, address)
        try:
            errors = pool.wait_until_ready()
        except TimeoutError:
            if client.nthreads():
                cause = f"no Dask worker of {address} responded within {PROBE_TIMEOUT:g} s"
                raise UserError(f"{cause}; wait until one is idle, or start another: dask worker {address}") from None
            raise UserError(f"no Dask worker joined {address}; start one: dask worker {address}") from None
        if not pool.slots:
            raise UserError("\n".join(errors))
        for error in errors:
            log.warning(format_exclusion(error))
        yield DaskExecutor(address, client, pool, jobs, timeout)


@contextmanager
def _open_client(address: str) -> Iterator[Client]:
    try:
        endpoint = get_address_host_port(address)
    except ValueError as error:
        raise UserError(f"{get_option_name(address)} {address}: {error}; expected e.g. tcp://scheduler:8786") from None
    try:
        _wait_for_scheduler(endpoint, is_tcp=address.startswith("tcp:"))
        client = Client(address, timeout=CONNECT_TIMEOUT, set_as_default=False)
    except (OSError, UnicodeError, OverflowError) as error:  # the last two indicate an invalid host or port
        raise UserError(f"cannot reach a Dask scheduler at {address} ({error}); start one: dask scheduler") from None
    except Exception as error:  # protocol-specific, e.g. TLS without certificates
        raise UserError(f"{get_option_name(address)} {address} cannot be used: {error}") from None
    with client:
        yield client


def _wait_for_scheduler(endpoint: tuple[str, int], is_tcp: bool) -> None:
    """Wait for the scheduler to accept a connection. Unlike Dask's built-in wait, this is interruptible.

    Raises:
        OSError: If it does not respond within `CONNECT_TIMEOUT`.
    """
    deadline = time.monotonic() + CONNECT_TIMEOUT
    while True:
        try:
            with socket.create_connection(endpoint, timeout=CONNECT_TIMEOUT) as connection:
                if is_tcp and not connection.recv(1):  # a Dask scheduler sends its handshake first
                    raise ConnectionError("connection closed by peer")
            return
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def _build_probe(runs: Sequence[RunSpec], scope: Scope) -> dict[str, Any]:
    """Build the request that validates a worker: one run of each kind, with its code and dataset digest."""
    keys = [
        (run.engine, run.workload.data, run.workload.model, run.torch.device, *list_references(run).values())
        for run in runs
    ]
    examples = [
        (serialise(run), [asdict(bundle) for bundle in pack(run)], get_dataset_digest(run.workload.data))
        for run in dict(zip(keys, runs, strict=True)).values()
    ]
    return {"handler": "probe", "topic": "", "scope": serialise(scope), "runs": examples}
