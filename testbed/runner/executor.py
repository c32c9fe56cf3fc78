"""Carrying out runs, on this machine or wherever an `Executor` sends them."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, TypeAlias

from testbed.errors import UserError
from testbed.runner.events import Batch, Listener, Show
from testbed.runner.forecast import Countdown

if TYPE_CHECKING:
    from testbed.engines.emulated.engine import EmulatingEngine
    from testbed.engines.runtime_estimate import Forecast
    from testbed.record.run_dir import RunFolder
    from testbed.spec.run import RunSpec

    Work: TypeAlias = Sequence[tuple[RunSpec, RunFolder]]
    """Runs to carry out, each with its folder."""


class Executor(Protocol):
    """Carries out runs."""

    def side_by_side(self, engine: str) -> int:
        """Return how many runs of an engine it carries out in parallel."""

    @property
    def longest_first(self) -> bool:
        """Whether it prefers the longest runs first, whatever the order given."""

    def run(self, work: Work, show: Show, keep_going: bool) -> int:
        """Carry out every run, and return how many failed.

        With `keep_going` runs train even if the network measures outside its tolerance.
        """


@dataclass(frozen=True)
class ThisMachine:
    """Carries out runs on this machine."""

    kernel: Path | None
    """of the guests; None without guests."""
    at_once: int | None
    limit: float
    """seconds of this machine that one run may take."""
    longest_first = False

    def side_by_side(self, engine: str) -> int:
        return 1 if engine == "live" else self.at_once or len(os.sched_getaffinity(0))

    def run(self, work: Work, show: Show, keep_going: bool) -> int:
        """Carry out runs of one engine."""
        engine = work[0][0].engine
        if engine == "sim":
            from testbed.engines.sim.engine import SimEngine

            return SimEngine(show, at_once=self.at_once, limit=self.limit).run(work)
        longest = max(run.horizon.time for run, _ in work) if engine == "live" else 0.0  # which goes on in real time
        programs = [one for one in work if one[0].algorithm.programs]
        failed = 0
        if algorithms := [one for one in work if one not in programs]:
            failed += self._emulating(engine, show, self.limit + longest, keep_going).run(algorithms)
        if programs:
            from testbed.engines.programs.engine import ProgramEngine

            kernel, limit = (None if engine == "live" else self.kernel), self.limit + longest
            failed += ProgramEngine(kernel, show, at_once=self.at_once, limit=limit, keep_going=keep_going).run(
                programs
            )
        return failed

    def _emulating(self, engine: str, show: Show, limit: float, keep_going: bool) -> EmulatingEngine:
        """Return the engine for algorithms on an emulated network."""
        from testbed.engines.emulated.engine import Limits
        from testbed.engines.live.engine import LiveEngine
        from testbed.engines.virtual.engine import VirtualEngine

        limits = Limits(whole=limit)
        if engine == "live":
            return LiveEngine(show, limits=limits, keep_going=keep_going)
        assert self.kernel is not None
        return VirtualEngine(self.kernel, show, at_once=self.at_once, limits=limits, keep_going=keep_going)


@contextmanager
def executor_for(
    runs: Sequence[RunSpec], kernel: Path | None, cluster: str, at_once: int | None, limit: float
) -> Iterator[Executor]:
    """The cluster whose scheduler has the address `cluster`, or this machine where that is empty."""
    if not cluster or not runs:
        if simulated := [run for run in runs if run.engine == "sim"]:
            from testbed.engines.sim.forkserver import start_server

            start_server(simulated)  # already now, to have it ready for the first run
        yield ThisMachine(kernel, at_once, limit)
        return
    if any(run.algorithm.programs for run in runs):
        raise UserError("programs of your own run on this machine; leave out --cluster")
    from testbed.cluster.validation import require_package

    require_package()
    from testbed.cluster.executor import connected

    with connected(cluster, runs, kernel, at_once, limit) as there:
        yield there


def carry_out(
    work: Work,
    executor: Executor,
    listener: Listener,
    forecast: Forecast | None = None,
    longest_first: bool = False,
    keep_going: bool = False,
    has_result: Callable[[RunFolder], bool] = lambda folder: folder.done,
) -> int:
    """Carry out runs, pass their progress to the listener, and return how many failed.

    They start in the order given, so that comparisons are complete early. A long sweep ends sooner if the longest runs
    start first. A folder that `has_result` is replaced only by another that has; any other run counts as failed.
    """
    from testbed.engines.runtime_estimate import Forecast
    from testbed.record.progress_file import Reporter
    from testbed.runner.reruns import Reruns

    if not work:
        return 0
    forecast = forecast or Forecast()
    if longest_first or executor.longest_first:
        work = sorted(work, key=lambda one: forecast.seconds(one[0]), reverse=True)
    runs = tuple(run for run, _ in work)
    countdown = Countdown(runs, forecast, executor.side_by_side(runs[0].engine))
    reruns = Reruns(work, has_result)
    reporter = Reporter(reruns.work, left=countdown.seconds)
    with listener.running(Batch(runs, countdown.seconds)) as show:
        executor.run(reruns.work, countdown.before(reporter.before(reruns.before(show))), keep_going)
    return reruns.finish()
