"""The schedule of a run in training: link changes, snapshots of replicas, readings of port counters, the end."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from functools import partial
from heapq import merge
from itertools import repeat
from operator import itemgetter
from typing import Any

from testbed.compute.client import Spectator
from testbed.engines.emulated.participants import STAGE_LIMIT, Participants, RunFailed
from testbed.engines.emulated.port_monitor import PortRecorder, sample_times
from testbed.engines.emulated.status import say
from testbed.network.model import Link
from testbed.network.plan import Plan
from testbed.node.journal import Journal
from testbed.node.participant import ENOUGH
from testbed.spec.horizon import NOTICE
from testbed.spec.run import RunSpec

HEARTBEATS_PER_RUN = 200
"""reports to the command, so that a slow run is not taken for a hung one."""
END_NOTICE = 1.0
"""seconds between announcing the end of a run and the end."""
HEARTBEAT_INTERVAL = 30.0
"""seconds between heartbeats at most, on the live engine."""


class Watch:
    """Carries out a run's schedule; `start` is when training begins, on the run's monotonic clock."""

    def __init__(
        self, run: RunSpec, plan: Plan, net: Any, spectator: Spectator, start: float, journal: Journal,
        tick: Callable[[float], None],
    ) -> None:  # fmt: skip
        self._run, self._spectator = run, spectator
        self._start, self._journal, self._tick = start, journal, tick
        self._end = run.horizon.time
        self._captured = 0.0
        """When the replicas were last captured for evaluation."""
        self._ports = PortRecorder(net, plan, journal, self.now)

    def now(self) -> float:
        """Seconds since training began."""
        return time.monotonic() - self._start

    @property
    def sent_bytes(self) -> int:
        """Bytes that have left the WAN ports."""
        return self._ports.sent_bytes

    def follow_to_end(self, participants: Participants) -> None:
        """Follow the run until every participant has ended. RunFailed as soon as one fails, dies or does not end."""
        for due, act in self._schedule(participants):
            self._listen(participants, due)
            if due >= self._end < self._run.horizon.time:
                self._sample(self._end)
                break
            act(due)
        self._listen(participants, math.inf, STAGE_LIMIT)
        if running := [child.name for child in participants.children if not child.ended]:
            raise RunFailed(f"still running after the horizon: {', '.join(running)}")
        if not math.isclose(self._captured, self._end):
            self._spectator.capture_replicas(self._end, final=True)
        self._journal.close()

    def _schedule(self, participants: Participants) -> Iterator[tuple[float, Callable[[float], None]]]:
        """Return everything that is due, in order of time; links change first among things due at the same time."""
        horizon = self._run.horizon
        changes = ((event.time, partial(self._change, event.link)) for event in self._run.changes)
        snapshots = zip(horizon.instants(), repeat(self._capture))
        checks = zip(horizon.instants() if self._run.ends_at_target else (), repeat(partial(self._check, participants)))
        samples = zip(sample_times(horizon), repeat(self._sample))
        needed = math.ceil(horizon.time / HEARTBEAT_INTERVAL) if self._run.engine == "live" else 0
        count = max(HEARTBEATS_PER_RUN, needed)
        heartbeats = ((horizon.time * i / count, self._heartbeat) for i in range(count + 1))
        return merge(changes, snapshots, checks, samples, heartbeats, key=itemgetter(0))

    def _capture(self, due: float) -> None:
        self._spectator.capture_replicas(due)
        self._captured = due

    def _check(self, participants: Participants, due: float) -> None:
        """Once a model reaches the target, end all together, at a time that every participant has been told by then."""
        end = max(due, self.now() - END_NOTICE / 2) + END_NOTICE  # in real time a snapshot of all models may take long
        if self._can_end(end) and self._spectator.target_reached():
            self._end_at(end, participants)

    def _can_end(self, end: float) -> bool:
        """Whether that time is before the horizon, and no earlier end has been announced."""
        return end < self._end == self._run.horizon.time

    def _end_at(self, end: float, participants: Participants) -> None:
        self._end = end
        participants.broadcast(repr(end))

    def _listen(self, participants: Participants, due: float, after_end: float = 0.0) -> None:
        """Read participants' reports until that time, but not longer than `after_end` seconds after the run's end.

        After the end, stop once all have ended.
        """
        while self.now() < (until := min(due, self._end + after_end)):
            ended = all(child.ended for child in participants.children)
            if ended and until > self._end:
                return
            reports = participants.reports(self._start + until)
            if any(report["state"] == ENOUGH for report in reports):
                end = self.now() + (END_NOTICE if self._run.engine == "live" else NOTICE)
                if self._can_end(end):
                    self._end_at(end, participants)

    def _heartbeat(self, due: float) -> None:
        say("progress", time=due, sent_bytes=self.sent_bytes)

    def _change(self, link: Link, _: float) -> None:
        self._ports.change(link)

    def _sample(self, due: float) -> None:
        late = self.now() - due
        self._spectator.report_fullest_ports(self._ports.read(due))
        self._tick(late)
