"""The base of the engines with real packets: each run has a process that builds its network and carries it out.

One event loop follows them all: console output, process exits, results of the compute service, time limits.
Whatever goes wrong with a run ends up in its FAILED file, and nothing of the run is left behind.
"""

from __future__ import annotations

import selectors
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from testbed.compute.service import ComputeService, ServiceDied
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.emulated.supervisor import SupervisedRun
from testbed.engines.host.cleanup import Leftover, without_leftovers
from testbed.engines.host.signals import defer_signals
from testbed.engines.host.suspension import Pauses
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec

TICK = 0.1
"""seconds between polls of the consoles."""


@dataclass(frozen=True)
class Limits:
    """Wall-clock limits of a run, in seconds."""

    whole: float = 3600.0
    silence: float = 600.0
    """without output. A guest says nothing while it waits for local steps, of which hundreds can take minutes."""


DEFAULT_LIMITS = Limits()


class EmulatingEngine(ABC):
    """Carries out runs and passes the progress of each to `show`."""

    def __init__(
        self, show: Callable[[Progress], None], *, limits: Limits = DEFAULT_LIMITS, keep_going: bool = False
    ) -> None:
        self._show, self._limits, self._keep_going = show, limits, keep_going
        self._pauses = Pauses()

    @abstractmethod
    def _concurrency(self, runs: Sequence[RunSpec]) -> int:
        """Return how many runs may go on at the same time."""

    @abstractmethod
    def _service(self, runs: Sequence[RunSpec]) -> ComputeService:
        """Start the service that computes, or only evaluates, for all runs."""

    @abstractmethod
    def _new_process(self, name: str, others: Sequence[RunProcess]) -> RunProcess:
        """Return a process for a new run; `others` are those of the runs under way."""

    def _leftovers(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> Iterator[Leftover]:
        """Yield what killed runs like these may have left behind besides processes and folders."""
        return iter(())

    def run(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> int:
        """Carry out every run and return how many failed.

        Each run's folder ends up with DONE or FAILED, also when this is interrupted.
        """
        waiting = deque(work)
        at_once = self._concurrency([run for run, _ in work])
        running: dict[str, SupervisedRun] = {}
        with (
            without_leftovers(partial(self._leftovers, work)),
            self._service([run for run, _ in work]) as service,
            selectors.DefaultSelector() as selector,
        ):
            for sock in service.sockets:
                selector.register(sock, selectors.EVENT_READ, sock)
            self._pauses.since_last_turn()
            try:
                while waiting or running:
                    while waiting and len(running) < at_once:
                        self._start(service, selector, running, *waiting.popleft())
                    self._poll(service, selector, running)
            except ServiceDied as error:
                self._fail_all(running, [*waiting], f"the compute service died: {error}")
            except BaseException as error:
                self._fail_all(running, [], f"interrupted: {type(error).__name__} {error}")
                raise
        return sum(not folder.done for _, folder in work)

    def _start(
        self,
        service: ComputeService,
        selector: selectors.BaseSelector,
        running: dict[str, SupervisedRun],
        run: RunSpec,
        folder: RunFolder,
    ) -> None:
        name = f"{run.title}-{run.seed}"
        process = self._new_process(name, [other.process for other in running.values()])
        supervised = SupervisedRun(process, run, folder, self._show, evaluators=len(service.sockets))
        running[name] = supervised
        with supervised.isolate_failure():
            supervised.start(service, keep_going=self._keep_going)
            selector.register(supervised.pidfd, selectors.EVENT_READ, supervised)

    def _poll(
        self, service: ComputeService, selector: selectors.BaseSelector, running: dict[str, SupervisedRun]
    ) -> None:
        """Run one iteration of the event loop."""
        for key, _ in selector.select(TICK):
            if isinstance(key.data, SupervisedRun):
                selector.unregister(key.fd)
                key.data.process_ended()
            else:
                self._dispatch(service.receive(key.data), running)
        now, pause = time.monotonic(), self._pauses.since_last_turn()
        for name, supervised in list(running.items()):
            supervised.leave_out(pause)
            with supervised.isolate_failure():
                supervised.follow(now, self._limits.whole, self._limits.silence)
            if supervised.finished:
                del running[name]
                if supervised.pidfd >= 0 and supervised.pidfd in selector.get_map():  # it may not have started
                    selector.unregister(supervised.pidfd)
                supervised.close()

    @staticmethod
    def _dispatch(message: dict[str, Any], running: dict[str, SupervisedRun]) -> None:
        supervised = running.get(message.pop("guest", ""))
        if supervised is not None:
            with supervised.isolate_failure():
                supervised.handle(message)

    def _fail_all(
        self, running: dict[str, SupervisedRun], waiting: list[tuple[RunSpec, RunFolder]], reason: str
    ) -> None:
        with defer_signals(), ExitStack() as closing:  # every run is marked FAILED, however often ^C is pressed
            for supervised in running.values():
                closing.callback(supervised.close)
            for supervised in running.values():
                with suppress(BaseException):  # `show` itself may be what fails
                    supervised.fail(reason)
        for run, folder in waiting:
            folder.fail(f"not started: {reason}")
            self._show(Progress(run.title, run.seed, "failed", detail=reason))
