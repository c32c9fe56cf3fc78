"""Execution of runs on a Dask cluster."""

import logging
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from distributed import Client
from distributed.comm.addressing import get_address_host_port

from testbed.errors import IncompleteError, UserError
from testbed.listing import format_count
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.runner.cluster.code_bundle import pack
from testbed.runner.cluster.dispatcher import ClusterEngine
from testbed.runner.cluster.fingerprint import Scope, compute_fingerprint
from testbed.runner.cluster.preloads import list_preloads
from testbed.runner.cluster.slurm_job import JobPool, open_job_cluster
from testbed.runner.cluster.task import stop_idle_processes
from testbed.runner.cluster.validation import get_option_name
from testbed.runner.cluster.worker_pool import PROBE_TIMEOUT, WorkerPool, format_exclusion, get_topic
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.spec.user_files import list_references
from testbed.system.slurm import SLURM, count_tasks, list_node_cpus
from testbed.workload.datasets.registry import get_dataset_digest

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for the scheduler."""
MAX_ERRORS = 3
"""Number of workers whose errors are shown if none is usable."""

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
    preloads: dict[str, Any] | None = None
    """What the workers import once for all runs."""
    longest_first = True

    def count_slots(self, engine: str) -> int:
        slots = sum(self.pool.slots.values())
        return min(self.jobs or slots, slots)

    def run(
        self, work: Sequence[tuple[RunSpec, RunDir]], on_progress: Callable[[Progress], None], keep_going: bool
    ) -> int:
        """Execute all runs and return the number of failures."""
        options: dict[str, Any] = {"jobs": self.jobs, "timeout": self.timeout, "keep_going": keep_going}
        options["preloads"] = self.preloads
        try:
            return ClusterEngine(self.client, self.pool, on_progress, log.warning, **options).run(work)
        except (OSError, TimeoutError) as error:
            hint = "finished runs are kept; run the same command again to resume"
            if self.address == SLURM:
                raise IncompleteError(f"lost the job's workers: {error}; {hint}") from None
            raise IncompleteError(f"lost the cluster at {self.address}: {error}; {hint}") from None


@contextmanager
def connect(
    address: str, runs: Sequence[RunSpec], kernel: Path | None, jobs: int | None, timeout: float
) -> Iterator[DaskExecutor]:
    """Connect to the Dask scheduler at `address`, or start one in the current job if `address` is "slurm".

    `kernel` is the local guest kernel, if the runs need one.

    A worker that cannot execute the runs, or whose fingerprint differs from the local one, is excluded with a warning.

    Raises:
        UserError: If no worker is usable.
    """
    scope = Scope.from_runs(runs)
    with ExitStack() as stack:
        step = None
        if address == SLURM:
            client, step = stack.enter_context(open_job_cluster())
        else:
            client = stack.enter_context(_open_client(address))
            stack.callback(_stop_task_processes, client)
        probe = _build_probe(runs, scope) | {"topic": get_topic(client)}
        fingerprint = compute_fingerprint(scope, kernel)
        pool: WorkerPool
        if step is None:
            pool = WorkerPool(client, probe, fingerprint)
            errors = _wait_for_workers(pool, client, address)
        else:
            pool = JobPool(client, probe, fingerprint, step)
            errors = pool.wait_for_start()
        if not pool.slots:
            raise UserError(_join_errors(errors))
        for error in errors:
            log.warning(format_exclusion(error))
        if step is not None:
            nodes = format_count(len(list_node_cpus()), "node")
            log.info("using this Slurm job: %s on %s", format_count(count_tasks(), "task"), nodes)
        yield DaskExecutor(address, client, pool, jobs, timeout, list_preloads(runs))


def _wait_for_workers(pool: WorkerPool, client: Client, address: str) -> list[str]:
    """Wait for the workers that the user starts, and return the errors of rejected ones."""
    if not client.nthreads():
        log.info("waiting for Dask workers at %s; start one: dask worker %s", address, address)
    try:
        return pool.wait_until_ready()
    except TimeoutError:
        if client.nthreads():
            cause = f"no Dask worker of {address} responded within {PROBE_TIMEOUT:g} s"
            raise UserError(f"{cause}; wait until one is idle, or start another: dask worker {address}") from None
        raise UserError(f"no Dask worker joined {address}; start one: dask worker {address}") from None


def _join_errors(errors: Sequence[str]) -> str:
    lines = list(errors[:MAX_ERRORS])
    if len(errors) > MAX_ERRORS:
        lines.append(f"none of the {len(errors)} workers is usable")
    return "\n".join(lines)


def _stop_task_processes(client: Client) -> None:
    """End this command's processes on workers that outlive it. If that fails, their idle timeout ends them."""
    try:
        client.run(stop_idle_processes, get_topic(client), on_error="ignore", callback_timeout=CONNECT_TIMEOUT)
    except Exception:  # the connection may be lost
        log.debug("cannot end the workers' idle processes", exc_info=True)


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
        raise UserError(
            f"cannot reach a Dask scheduler at {address} ({error}); start one, or check the address"
        ) from None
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
