"""Carries out runs on the workers of a Dask cluster, each as one task on one of them.

Results come back complete and only this command writes them, so runs can be repeated after their worker is lost.
"""

from __future__ import annotations

import json
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from queue import Empty, SimpleQueue
from typing import Any

from distributed import CancelledError, Client, Future, KilledWorker

from testbed.cluster.code_bundle import pack
from testbed.cluster.result_transfer import land
from testbed.cluster.worker_pool import JOIN_TIMEOUT, Roster, send
from testbed.engines.host.signals import defer_signals
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain

TICK = 0.3
"""seconds between checks of the cluster."""
MAX_LOST = 3
"""A run fails once so many Dask workers were lost with it: it may be what kills them."""
TRANSFER_TIMEOUT = 120.0
"""seconds for results to arrive over the network."""
GRACE = 300.0
"""seconds after a run's time limit until its results must have arrived."""

Work = tuple[RunSpec, RunFolder]


@dataclass
class _Remote:
    """A run on a Dask worker."""

    run: RunSpec
    folder: RunFolder
    address: str
    future: Future[Any]
    began: float
    last: Progress
    """the latest report."""


class ClusterEngine:
    """Carries out runs; `show` is called with the progress of each, `warn` with problems of Dask workers."""

    def __init__(
        self, client: Client, roster: Roster, show: Callable[[Progress], None], warn: Callable[[str], None], *,
        at_once: int | None = None, limit: float = 3600.0, keep_going: bool = False,
    ) -> None:  # fmt: skip
        self._client, self._roster, self._show, self._warn = client, roster, show, warn
        self._at_once, self._limit, self._keep_going = at_once, limit, keep_going
        self._topic = f"wan-testbed-{client.id}"
        self._events: SimpleQueue[str] = SimpleQueue()
        self._waiting: deque[Work] = deque()
        self._running: dict[tuple[str, int], _Remote] = {}
        self._lost: Counter[tuple[str, int]] = Counter()

    def run(self, work: Sequence[Work]) -> int:
        """Carry out all runs and return how many failed.

        Every run that was started leaves DONE or FAILED in its folder, even if this is interrupted. OSError if the
        scheduler is gone, TimeoutError if no Dask worker is left and none joins.
        """
        self._client.subscribe_topic(self._topic, lambda event: self._events.put(event[1]))
        self._waiting.extend(work)
        last_seen = time.monotonic()
        try:
            while self._waiting or self._running:
                for fault in self._roster.update():
                    self._warn(fault)
                self._submit()
                self._receive_progress()
                for key, remote in list(self._running.items()):
                    self._check(key, remote)
                if self._roster.slots:
                    last_seen = time.monotonic()
                elif time.monotonic() - last_seen > JOIN_TIMEOUT:
                    raise TimeoutError(f"no Dask worker joined within {JOIN_TIMEOUT:g} s")
        except BaseException as error:
            self._abort(f"interrupted: {type(error).__name__} {error}")
            raise
        finally:
            self._client.unsubscribe_topic(self._topic)
        return sum(not folder.done for _, folder in work)

    def _submit(self) -> None:
        """Start as many runs as there are free slots, each on the least busy Dask worker."""
        slots, busy = self._roster.slots, Counter(remote.address for remote in self._running.values())
        while self._waiting and (self._at_once is None or len(self._running) < self._at_once):
            free = [address for address in slots if busy[address] < slots[address]]
            if not free:
                return
            address = min(free, key=lambda address: busy[address] / slots[address])
            busy[address] += 1
            self._begin(*self._waiting.popleft(), address)

    def _begin(self, run: RunSpec, folder: RunFolder, address: str) -> None:
        order = {
            "what": "run", "topic": self._topic, "run": to_plain(run), "lots": [asdict(lot) for lot in pack(run)],
            "limit": self._limit, "keep_going": self._keep_going,
        }  # fmt: skip
        first = Progress(run.title, run.seed, "starting")
        with defer_signals():  # every folder needs its DONE or FAILED
            folder.begin(run, {})
            future = send(self._client, order, address)
            self._running[run.title, run.seed] = _Remote(run, folder, address, future, time.monotonic(), first)
        self._show(first)

    def _receive_progress(self) -> None:
        """Show the progress that runs have reported; wait a moment if there is none."""
        with suppress(Empty):
            text = self._events.get(timeout=TICK)
            while True:
                progress = Progress(**json.loads(text))
                if (remote := self._running.get((progress.label, progress.seed))) is not None:
                    remote.last = progress
                    self._show(progress)
                text = self._events.get_nowait()

    def _check(self, key: tuple[str, int], remote: _Remote) -> None:
        """Store a run's results if they have arrived, and handle a lost worker or an exceeded time limit."""
        if not remote.future.done():
            if remote.address not in self._roster.slots:
                self._retry(key, remote)
            elif time.monotonic() - remote.began > self._limit + GRACE:
                self._fail(key, remote, f"{remote.address} has sent no results {GRACE:g} s after the run's time limit")
            return
        try:
            answer = remote.future.result(timeout=TRANSFER_TIMEOUT)
        except (KilledWorker, CancelledError, TimeoutError):
            answer = None
        except Exception as error:
            self._fail(key, remote, f"{remote.address}: {error}")
            return
        if answer is None:
            self._retry(key, remote)
        else:
            self._store(key, remote, answer)

    def _retry(self, key: tuple[str, int], remote: _Remote) -> None:
        """Queue a lost run again, unless it was lost too often."""
        self._lost[key] += 1
        if self._lost[key] == MAX_LOST:
            self._fail(key, remote, f"{MAX_LOST} Dask workers were lost with this run; do they have enough memory?")
            return
        del self._running[key]
        remote.future.release()
        remote.folder.fail("lost with its Dask worker")  # stays if the run is never started again
        self._waiting.appendleft((remote.run, remote.folder))
        self._warn(
            f"{key[0]} seed {key[1]} was lost with the Dask worker {remote.address}; it is repeated on another one"
        )
        self._show(Progress(*key, "starting"))

    def _store(self, key: tuple[str, int], remote: _Remote, answer: Mapping[str, Any]) -> None:
        try:
            land(remote.run, remote.folder, answer["files"])
        except OSError as error:
            self._fail(key, remote, f"its results cannot be written here: {error}")
            return
        del self._running[key]
        remote.future.release()
        self._show(Progress(**json.loads(answer["last"])))

    def _fail(self, key: tuple[str, int], remote: _Remote, reason: str) -> None:
        del self._running[key]
        remote.future.release()
        remote.folder.fail(reason)
        self._show(replace(remote.last, state="failed", detail=reason))

    def _abort(self, reason: str) -> None:
        """Cancel all runs, and mark each as failed in its folder."""
        with defer_signals():
            for remote in self._running.values():
                remote.future.release()
                remote.folder.fail(reason)
        for key, remote in list(self._running.items()):  # afterwards, as `show` may be what fails
            del self._running[key]
            self._show(replace(remote.last, state="failed", detail=reason))
