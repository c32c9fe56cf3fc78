"""The pool of Dask workers whose fingerprints match the local machine."""

import math
import time
from collections.abc import Mapping
from typing import Any

from distributed import Client, Future

from testbed.record.provenance.cpu_types import log_cpu_types
from testbed.runner.cluster.fingerprint import Fingerprint, find_mismatch
from testbed.runner.cluster.placement import WorkerCapacity
from testbed.runner.cluster.task import run_task

JOIN_TIMEOUT = 600.0
"""Seconds to wait for a usable worker. Batch systems may start workers late."""
PROBE_TIMEOUT = 120.0
"""Seconds to wait for a worker's probe response after it joins."""
POLL_INTERVAL = 0.2
_ENV_HINT = "start the Dask worker in the testbed's environment"


class WorkerPool:
    """Pool that validates each Dask worker as it joins.

    Args:
        client: Dask client.
        request: Probe request sent to each new worker.
        fingerprint: Local fingerprint that workers must match.

    Attributes:
        workers: The usable workers, by address.
    """

    def __init__(self, client: Client, request: Mapping[str, Any], fingerprint: Fingerprint) -> None:
        self.workers: dict[str, WorkerCapacity] = {}
        self._client, self._request, self._fingerprint = client, request, fingerprint
        self._probes: dict[str, Future[Any]] = {}
        self._threads: dict[str, int] = {}
        self._last_join = 0.0
        self._cpu_types: set[str] = set()

    @property
    def slots(self) -> dict[str, int]:
        """Maximum number of concurrent runs for each usable worker, by address."""
        return {address: worker.slots for address, worker in self.workers.items()}

    def _list_workers(self) -> dict[str, int]:
        """Return the number of threads of each worker that may be probed."""
        return dict(self._client.nthreads())

    def update(self) -> list[str]:
        """Probe new workers, drop disconnected ones, and return an error message for each rejected worker."""
        threads = self._list_workers()
        for address in threads.keys() - self._threads.keys():
            self._probes[address] = submit_request(self._client, self._request, address)
            self._last_join = time.monotonic()
        for address in self._threads.keys() - threads.keys():
            self._probes.pop(address, None)
            self.workers.pop(address, None)
        self._threads = threads
        completed = [address for address, future in self._probes.items() if future.done()]
        return [problem for address in completed if (problem := self._admit(address, self._probes.pop(address)))]

    def wait_until_ready(self, first_probe_timeout: float = 0.0) -> list[str]:
        """Wait for one usable worker and for all pending probes, and return the errors of rejected workers.

        If every worker that has joined is rejected, the wait ends with an empty pool. `first_probe_timeout`
        replaces `PROBE_TIMEOUT` until a worker is usable.

        Raises:
            TimeoutError: If no worker joins or responds in time.
        """
        join_deadline, errors = time.monotonic() + JOIN_TIMEOUT, self.update()
        deadline = math.inf
        while self._probes or not (self.slots or errors):
            probe_deadline = min(self._last_join, join_deadline) + PROBE_TIMEOUT
            if self.slots:  # late joiners must not extend the deadline
                deadline = min(deadline, probe_deadline)
            elif self._probes:
                deadline = min(self._last_join, join_deadline) + (first_probe_timeout or PROBE_TIMEOUT)
            else:
                deadline = join_deadline
            if time.monotonic() > deadline:
                if self.slots or errors:
                    break  # busy workers may respond later
                raise TimeoutError
            time.sleep(POLL_INTERVAL)
            errors += self.update()
        return errors

    def _admit(self, address: str, future: Future[Any]) -> str:
        """Add a probed worker to the pool and return an empty string, or return the reason for rejecting it."""
        try:
            response = future.result(timeout=PROBE_TIMEOUT)
        except Exception as error:  # e.g. testbed is not importable on the worker
            return f"{address} cannot execute runs: {type(error).__name__}: {error}; {_ENV_HINT}"
        if response is None:
            return ""  # the worker is shutting down
        if problem := find_mismatch(self._fingerprint, response["fingerprint"]) or response["error"]:
            return f"{response['machine']} ({address}): {problem}"
        cores = self._threads[address]
        slots = min(cores, response["jobs"])
        self.workers[address] = WorkerCapacity(slots, cores, response.get("cpus", cores), response.get("memory", {}))
        self._cpu_types.add(response.get("cpu_type", ""))
        log_cpu_types(frozenset(self._cpu_types))
        return ""


def format_exclusion(error: str) -> str:
    """Return the warning for a rejected worker."""
    return f"excluded Dask worker {error}"


def get_topic(client: Client) -> str:
    """Return the name that identifies a command's events and its processes on the workers."""
    return f"wan-testbed-{client.id}"


def submit_request(client: Client, request: Mapping[str, Any], address: str) -> Future[Any]:
    """Submit a request pinned to one worker."""
    return client.submit(run_task, request, workers=[address], allow_other_workers=False, pure=False)
