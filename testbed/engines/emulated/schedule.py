"""Timed actions during training: link changes, replica snapshots, port sampling and shutdown."""

import math
import time
from collections.abc import Callable, Iterator
from functools import partial
from heapq import merge
from itertools import repeat
from operator import itemgetter
from typing import Any

from testbed.compute.client import RunObserver
from testbed.engines.emulated.participants import STAGE_TIMEOUT, Participants, RunError
from testbed.engines.emulated.port_monitor import PortRecorder, get_sample_times
from testbed.engines.emulated.status import report_status
from testbed.engines.mininet.outages import set_reachable
from testbed.network.model import Link
from testbed.network.plan import Plan
from testbed.node.process.journal import Journal
from testbed.node.process.participant import LIMIT_REACHED, RETURNED
from testbed.node.process.supervisor import get_isolation_margin
from testbed.spec.engines import ENGINES
from testbed.spec.horizon import STOP_GRACE_PERIOD
from testbed.spec.run import SILENT, RunSpec

HEARTBEATS_PER_RUN = 200
"""Minimum number of heartbeats, which distinguish a slow run from a hung one."""
STOP_DELAY = 1.0
"""Seconds between announcing an early stop and stopping."""
MAX_IDLE_TIME = 2.0
"""Seconds without traffic after which no message is taken to be in flight."""
HEARTBEAT_INTERVAL = 30.0
"""Maximum seconds between heartbeats of a real-time run."""


class RunSchedule:
    """Timed actions for one run. `start` is the monotonic time at which training begins."""

    def __init__(
        self, run: RunSpec, plan: Plan, net: Any, monitor: RunObserver, start: float, journal: Journal,
        tick: Callable[[float], None],
    ) -> None:  # fmt: skip
        self._run, self._net, self._monitor = run, net, monitor
        self._start, self._journal, self._tick = start, journal, tick
        self._end, self._real_time = run.horizon.time, ENGINES[run.engine].real_time
        self._last_capture_time = 0.0
        self._num_training = len(run.network.workers)
        self._last_activity = 0.0
        self._idle_time = 0.0
        self._ports = PortRecorder(net, plan, journal, self.now)

    def now(self) -> float:
        """Return the seconds since training began."""
        return time.monotonic() - self._start

    @property
    def sent_bytes(self) -> int:
        """Total bytes sent by the WAN ports."""
        return self._ports.sent_bytes

    def execute(self, participants: Participants) -> None:
        """Execute the schedule and wait for all participants to finish.

        Raises:
            RunError: If a participant fails, dies or does not finish.
        """
        for when, action in self._merge_actions(participants):
            self._poll_until(participants, when)
            if when >= self._end < self._run.horizon.time:
                self._sample(self._end)
                break
            action(when)
            self._stop_if_idle(participants, when)
        self._poll_until(participants, math.inf, STAGE_TIMEOUT)
        self._ports.require_shaping()
        if running := [child.name for child in participants.children if not child.finished]:
            raise RunError(f"still running after the horizon: {', '.join(running)}")
        if not math.isclose(self._last_capture_time, self._end):
            self._monitor.capture_replicas(self._end, final=True)
        self._journal.close()

    def _merge_actions(self, participants: Participants) -> Iterator[tuple[float, Callable[[float], None]]]:
        """Return all actions in time order. Link changes precede other actions at the same time."""
        horizon = self._run.horizon
        changes = ((event.time, partial(self._change_link, event.link)) for event in self._run.changes)
        snapshots = zip(horizon.iter_eval_times(), repeat(self._capture))
        checks = zip(
            horizon.iter_eval_times() if self._run.stops_at_target else (),
            repeat(partial(self._check_target, participants)),
        )
        samples = zip(get_sample_times(horizon), repeat(self._sample))
        min_heartbeats = math.ceil(horizon.time / HEARTBEAT_INTERVAL) if self._real_time else 0
        num_heartbeats = max(HEARTBEATS_PER_RUN, min_heartbeats)
        heartbeats = zip(horizon.list_sample_times(num_heartbeats), repeat(self._send_heartbeat))
        return merge(changes, self._list_isolations(), snapshots, checks, samples, heartbeats, key=itemgetter(0))

    def _list_isolations(self) -> list[tuple[float, Callable[[float], None]]]:
        """Return the actions that disconnect and reconnect silent hosts."""
        changes = []
        for failure in self._run.failures:
            if failure.kind == SILENT:
                recovery = failure.end - get_isolation_margin(self._run, failure)
                changes += [(failure.time, failure.host, False), (recovery, failure.host, True)]
        changes = sorted(change for change in changes if change[0] < self._run.horizon.time)
        return [(when, partial(self._set_reachable, host, reachable)) for when, host, reachable in changes]

    def _set_reachable(self, host: str, reachable: bool, _: float) -> None:
        set_reachable(self._net, host, reachable)

    def _capture(self, when: float) -> None:
        self._monitor.capture_replicas(when)
        self._last_capture_time = when

    def _check_target(self, participants: Participants, when: float) -> None:
        """If the target is reached, schedule a stop late enough for every participant to be notified."""
        end = max(when, self.now() - STOP_DELAY / 2) + STOP_DELAY  # in real time, the snapshot may have been slow
        if self._can_stop_at(end) and self._monitor.is_target_reached():
            self._schedule_stop(end, participants)

    def _stop_if_idle(self, participants: Participants, when: float) -> None:
        """End a run without a time limit once all workers have returned, and their last messages have arrived."""
        end = when + STOP_GRACE_PERIOD
        if self._idle_time > MAX_IDLE_TIME and self._can_stop_at(end):
            self._schedule_stop(end, participants)

    def _can_stop_at(self, end: float) -> bool:
        """Return whether `end` precedes the horizon and no early stop is scheduled yet."""
        return end < self._end == self._run.horizon.time

    def _schedule_stop(self, end: float, participants: Participants) -> None:
        self._end = end
        participants.broadcast(repr(end))
        if self._net.fabric is not None:
            self._net.fabric.end_sampling(end)

    def _poll_until(self, participants: Participants, when: float, grace: float = 0.0) -> None:
        """Process reports until `when`, but for at most `grace` seconds past the end of the run.

        During the grace period, return as soon as all participants have finished.
        """
        while self.now() < (deadline := min(when, self._end + grace)):
            all_finished = all(child.finished for child in participants.children)
            if all_finished and deadline > self._end:
                return
            reports = participants.read_reports(self._start + deadline)
            self._num_training -= sum(report["state"] == RETURNED for report in reports)
            if any(report["state"] == LIMIT_REACHED for report in reports):
                end = self.now() + (STOP_DELAY if self._real_time else STOP_GRACE_PERIOD)
                if self._can_stop_at(end):
                    self._schedule_stop(end, participants)

    def _send_heartbeat(self, when: float) -> None:
        report_status("progress", time=when, sent_bytes=self.sent_bytes)

    def _change_link(self, link: Link, when: float) -> None:
        self._ports.change_link(link, when)

    def _sample(self, when: float) -> None:
        lag = self.now() - when
        sent_before = self.sent_bytes
        self._monitor.report_busiest_ports(self._ports.sample(when))
        if self._num_training or self.sent_bytes != sent_before:
            self._last_activity = when
        self._idle_time = when - self._last_activity
        self._tick(lag)
