"""Dispatch of runs to Dask workers, one task per run.

Results are written atomically by the client, so a run can be retried safely if its worker is lost.
"""

import json
import logging
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from itertools import islice
from queue import Empty, SimpleQueue
from typing import Any

from distributed import CancelledError, Client, Future, KilledWorker

from testbed.engines.timeout import DEFAULT_TIMEOUT, restarts_on_progress
from testbed.record.progress import Progress
from testbed.record.provenance.collect import INPUTS_KEY, SAMPLES_KEY
from testbed.record.run_dir import RunDir
from testbed.runner.cluster.code_bundle import pack
from testbed.runner.cluster.placement import ClusterLoad, RunDemand, WorkerShare, estimate_demand
from testbed.runner.cluster.result_transfer import store_results
from testbed.runner.cluster.worker_pool import JOIN_TIMEOUT, WorkerPool, format_exclusion, get_topic, submit_request
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.system.signals import defer_signals
from testbed.workload.datasets.registry import get_inputs_digest, get_samples_digest

log = logging.getLogger(__name__)
POLL_INTERVAL = 0.3
"""Seconds between polls of the cluster."""
MAX_ATTEMPTS = 3
"""Maximum number of attempts per run, in case the run itself is crashing the workers."""
TRANSFER_TIMEOUT = 120.0
"""Seconds to wait for the transfer of results."""
GRACE_PERIOD = 300.0
"""Seconds to wait for results after a run's timeout has expired."""

WorkItem = tuple[RunSpec, RunDir]


@dataclass
class _RemoteRun:
    """A run on a Dask worker."""

    run: RunSpec
    run_dir: RunDir
    share: WorkerShare
    future: Future[Any]
    start_time: float
    """Time from which the timeout counts."""
    progress: Progress

    @property
    def address(self) -> str:
        return self.share.address


class ClusterEngine:
    """Dispatcher that reports run progress to `on_progress` and worker problems to `warn`."""

    def __init__(
        self, client: Client, pool: WorkerPool, on_progress: Callable[[Progress], None], warn: Callable[[str], None], *,
        jobs: int | None = None, timeout: float = DEFAULT_TIMEOUT, keep_going: bool = False,
        preloads: Mapping[str, Any] | None = None,
    ) -> None:  # fmt: skip
        self._client, self._pool, self._on_progress, self._warn = client, pool, on_progress, warn
        self._jobs, self._timeout, self._keep_going = jobs, timeout, keep_going
        self._topic = get_topic(client)
        self._preloads = preloads
        self._events: SimpleQueue[str] = SimpleQueue()
        """Progress in JSON, or an empty string when a task has ended."""
        self._pending: deque[WorkItem] = deque()
        self._running: dict[tuple[str, int], _RemoteRun] = {}
        self._attempts: Counter[tuple[str, int]] = Counter()
        self._demands: dict[tuple[str, int], RunDemand] = {}
        self._lacks_cores = False

    def run(self, work: Sequence[WorkItem]) -> int:
        """Execute all runs and return the number of failures.

        Every started run is marked DONE or FAILED, even on interruption.

        Raises:
            OSError: If the connection to the scheduler is lost.
            TimeoutError: If no worker remains and none joins in time.
        """
        self._client.subscribe_topic(self._topic, lambda event: self._events.put(event[1]))
        self._pending.extend(work)
        last_seen = time.monotonic()
        try:
            while self._pending or self._running:
                for message in self._pool.update():
                    self._warn(format_exclusion(message))
                self._submit()
                self._receive_progress()
                for key, remote in list(self._running.items()):
                    self._poll(key, remote)
                if self._pool.slots:
                    last_seen = time.monotonic()
                elif time.monotonic() - last_seen > JOIN_TIMEOUT:
                    raise TimeoutError(f"no Dask worker joined within {JOIN_TIMEOUT:g} s")
        except BaseException as error:
            self._abort(f"interrupted: {type(error).__name__} {error}")
            raise
        finally:
            self._client.unsubscribe_topic(self._topic)
        return sum(not run_dir.done for _, run_dir in work)

    def _submit(self) -> None:
        """Start as many runs as fit, and divide the remaining cores among them."""
        load = ClusterLoad(self._pool.workers, (remote.share for remote in self._running.values()))
        shares = []
        for run, _ in islice(self._pending, self._jobs and self._jobs - len(self._running)):
            key = run.title, run.seed
            if key not in self._demands:
                self._demands[key] = estimate_demand(run)
            share = load.place(self._demands[key], overcommit=self._jobs is not None)
            if share is None:
                break
            shares.append(share)
        load.share_spare_cores(shares, has_queue=len(shares) < len(self._pending))
        for share in shares:
            self._check_cores(share)
            self._start(*self._pending.popleft(), share)

    def _check_cores(self, share: WorkerShare) -> None:
        worker = self._pool.workers[share.address]
        cores = min(worker.cores, worker.cpus)
        if share.demand.threads > cores and not self._lacks_cores:
            self._lacks_cores = True
            cause = f"torch.threads ({share.demand.threads}) exceeds the cores of a Dask worker ({cores})"
            self._warn(f"{cause}, which slows every step; raise its --nthreads, or the job's --cpus-per-task")

    def _start(self, run: RunSpec, run_dir: RunDir, share: WorkerShare) -> None:
        address = share.address
        request = {
            "handler": "run", "topic": self._topic, "run": serialise(run), "timeout": self._timeout,
            "bundles": [asdict(bundle) for bundle in pack(run)], "keep_going": self._keep_going,
            "preloads": self._preloads, "restarts_on_progress": restarts_on_progress(self._timeout, run),
            "processes": share.processes,
        }  # fmt: skip
        progress = Progress(run.title, run.seed, "starting")
        log.debug("dispatching %s seed %d to %s, with %d processes", run.title, run.seed, address, share.processes)
        with defer_signals():  # a started run must end up DONE or FAILED
            samples, inputs = get_samples_digest(run.workload), get_inputs_digest(run.workload.data)
            run_dir.begin(run, {SAMPLES_KEY: samples, INPUTS_KEY: inputs})
            future = submit_request(self._client, request, address)
            future.add_done_callback(lambda _: self._events.put(""))
            self._running[run.title, run.seed] = _RemoteRun(run, run_dir, share, future, time.monotonic(), progress)
        self._on_progress(progress)

    def _receive_progress(self) -> None:
        """Forward pending progress updates, blocking for up to one poll interval if there are none."""
        with suppress(Empty):
            text = self._events.get(timeout=POLL_INTERVAL)
            while True:
                if text:
                    self._forward(Progress(**json.loads(text)))
                text = self._events.get_nowait()

    def _forward(self, progress: Progress) -> None:
        if (remote := self._running.get((progress.label, progress.seed))) is not None:
            remote.progress = progress
            if restarts_on_progress(self._timeout, remote.run):
                remote.start_time = time.monotonic()
            self._on_progress(progress)

    def _poll(self, key: tuple[str, int], remote: _RemoteRun) -> None:
        """Store a run's results if they have arrived, or handle a lost worker or a timeout."""
        if not remote.future.done():
            if remote.address not in self._pool.workers:
                self._retry(key, remote)
            elif time.monotonic() - remote.start_time > self._timeout + GRACE_PERIOD:
                self._fail(key, f"no results from {remote.address} within {GRACE_PERIOD:g} s of the run's timeout")
            return
        try:
            response = remote.future.result(timeout=TRANSFER_TIMEOUT)
        except KilledWorker, CancelledError, TimeoutError:
            response = None
        except Exception as error:
            self._fail(key, f"{remote.address}: {error}")
            return
        if response is None:
            self._retry(key, remote)
        else:
            self._store(key, remote, response)

    def _retry(self, key: tuple[str, int], remote: _RemoteRun) -> None:
        """Requeue a run whose worker was lost, or fail it after `MAX_ATTEMPTS` attempts."""
        self._attempts[key] += 1
        if self._attempts[key] == MAX_ATTEMPTS:
            self._fail(key, f"lost {MAX_ATTEMPTS} Dask workers during this run; check that they have enough memory")
            return
        self._running.pop(key).future.release()
        remote.run_dir.fail("Dask worker lost")  # cleared when the retry starts
        self._pending.appendleft((remote.run, remote.run_dir))
        self._warn(f"lost Dask worker {remote.address}; retrying {key[0]} seed {key[1]} on another worker")
        self._on_progress(Progress(*key, "starting"))

    def _store(self, key: tuple[str, int], remote: _RemoteRun, response: Mapping[str, Any]) -> None:
        try:
            store_results(remote.run, remote.run_dir, response["files"])
        except OSError as error:
            self._fail(key, f"cannot write results: {error}")
            return
        self._running.pop(key).future.release()
        self._on_progress(Progress(**json.loads(response["progress"])))

    def _fail(self, key: tuple[str, int], reason: str) -> None:
        remote = self._running.pop(key)
        remote.future.release()
        remote.run_dir.fail(reason)
        self._on_progress(replace(remote.progress, state="failed", detail=reason))

    def _abort(self, reason: str) -> None:
        """Cancel all runs and mark them as failed."""
        with defer_signals():
            for remote in self._running.values():
                remote.future.release()
                remote.run_dir.fail(reason)
        for key, remote in list(self._running.items()):  # done last, because the callback may raise
            del self._running[key]
            self._on_progress(replace(remote.progress, state="failed", detail=reason))
