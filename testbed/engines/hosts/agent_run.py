"""One run on one host: its nodes' processes, the captures of its worker's replica, and its clock.

The orders of rank 0 are `connect`, `start`, possibly `stop`, and then `finish` or `abort`. The host answers with the
reports of its nodes, its files, and finally `done`.
"""

import json
import math
import os
import shutil
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from testbed.compute.shared_memory import Job, Slot
from testbed.compute.snapshot import Snapshot
from testbed.compute.spool import Spool, claim_files
from testbed.engines.emulated.participants import make_waiter
from testbed.engines.hosts.link import HEARTBEAT_INTERVAL, Link, Message
from testbed.engines.hosts.models import set_interval
from testbed.engines.hosts.node import HostContext, end_with_parent, run_node
from testbed.engines.hosts.uploads import FILES, RECORDS, Uploads
from testbed.node.placement import NodePlacement
from testbed.node.process.participant import LIMIT_REACHED, Pipes
from testbed.spec.horizon import STOP_GRACE_PERIOD

NUM_CLOCK_PROBES = 8
CHECK_INTERVAL = 0.1
"""Seconds between checks for new snapshots or samples, if rank 0 needs them at once."""
RESERVED_BYTES = 10_000_000
"""Disk space that replicas leave to the records."""
_REPLICA_PREFIX = "replica"


class NodeKilledError(Exception):
    """A node's process ended without a report. To its peers, the host has crashed."""


class ClockOffset(NamedTuple):
    """A host's clock minus that of rank 0, in seconds."""

    offset: float
    bound: float
    """Largest possible error of `offset`: half the round trip of its measurement."""
    time: float
    """Time of the measurement on this host's clock."""


def measure_clock(link: Link) -> ClockOffset:
    """Compare the clocks as NTP does, and keep the fastest exchange. Other messages stay in the link's queue."""
    samples = []
    for _ in range(NUM_CLOCK_PROBES):
        sent = time.monotonic()
        link.send("clock")
        while not (replies := [message for message in link.messages if message["kind"] == "clock"]):
            link.poll()
        received = time.monotonic()
        link.messages.remove(replies[0])
        middle = (sent + received) / 2
        samples.append(ClockOffset(middle - replies[0]["time"], (received - sent) / 2, middle))
    return min(samples, key=lambda sample: sample.bound)


@dataclass
class _Process:
    """A node's process and its pipes."""

    placement: NodePlacement
    pid: int
    command_fd: int
    report_fd: int
    buffer: bytes = b""
    has_failed: bool = False


class AgentRun:
    """The state of a run on this host."""

    def __init__(
        self, link: Link, run_id: str, context: HostContext, host: str, is_first: bool, interval: float | None = None
    ) -> None:
        """`interval` replaces `evaluate_every` for the worker's replica."""
        self._link = link
        self._id = run_id
        self._context = context
        self._local = [node for node in context.placements if node.host == host]
        self._worker = next((node for node in self._local if node.role == "worker"), None)
        self._processes: dict[int, _Process] = {}
        """Running nodes by report descriptor."""
        self._uploads = Uploads(link, run_id, sends_models=is_first or context.run.stops_at_target)
        self._replicas = Spool(context.spool_dir, _REPLICA_PREFIX)
        self._start = math.inf
        """Time at which training starts, on this host's clock."""
        self._stop = context.run.horizon.time
        self._is_stopping = False
        self._capture_times = set_interval(context.run, interval).horizon.iter_eval_times()
        self._next_capture = next(self._capture_times, math.inf)
        self._last_capture = 0.0
        self._final_replica: Snapshot | None = None
        """The last replica, if it must wait in memory until the others have left the disk."""
        self._next_progress = HEARTBEAT_INTERVAL
        self._samples = 0
        """The worker's count that rank 0 knows."""
        self._is_computing = False
        self._bytes_at_start = link.sent_bytes
        self._summary: dict[str, object] | None = None
        """The fields of `done`, once the nodes are gone."""

    def execute(self) -> None:
        """Serve the run until everything is uploaded, or rank 0 has moved on.

        Raises:
            LinkError: If rank 0 is lost.
            NodeKilledError: If a node is killed.
        """
        try:
            for placement in self._local:
                self._fork(placement)
            self._clock = measure_clock(self._link)
            self._send("synchronised")
            while self._handle_orders():
                if self._final_replica is not None and self._uploads.is_empty:
                    self._queue_replica(self._final_replica)
                    self._final_replica = None
                if self._summary is not None and self._uploads.is_empty:
                    self._send("done", **self._summary)
                    return
                for fd in self._link.poll(self._get_timeout(), list(self._processes)):
                    self._read_reports(self._processes[fd])
                self._do_timed_work()
                self._uploads.send_chunk()
        finally:
            self._kill_nodes()

    def _now(self) -> float:
        return time.monotonic() - self._start

    def _send(self, kind: str, **fields: object) -> None:
        self._link.send(kind, b"", run=self._id, **fields)

    # Processes

    def _fork(self, placement: NodePlacement) -> None:
        command_read, command_write = os.pipe()
        report_read, report_write = os.pipe()
        pid = os.fork()
        if pid == 0:
            try:
                end_with_parent()
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
                self._link.close()
                run_node(self._context, placement, Pipes(report_write, command_read))
            finally:
                os._exit(1)
        os.close(command_read)
        os.close(report_write)
        self._processes[report_read] = _Process(placement, pid, command_write, report_read)

    def _tell_nodes(self, line: str) -> None:
        for process in self._processes.values():
            with suppress(BrokenPipeError):  # its exit is noticed on the other pipe
                os.write(process.command_fd, f"{line}\n".encode())

    def _read_reports(self, process: _Process) -> None:
        data = os.read(process.report_fd, 1 << 16)
        if not data:
            cause = self._reap(process)
            if not process.has_failed:
                raise NodeKilledError(f"the process of {process.placement.name} ended ({cause})")
        *lines, process.buffer = (process.buffer + data).split(b"\n")
        for report in map(json.loads, lines):
            if report["state"] == "failed":
                process.has_failed = True
            if report["state"] != LIMIT_REACHED:
                self._send("report", **report)
            elif not self._is_stopping:
                self._stop_nodes(self._now() + STOP_GRACE_PERIOD)
                self._send("limit", time=self._stop)

    def _reap(self, process: _Process) -> str:
        del self._processes[process.report_fd]
        os.close(process.command_fd)
        os.close(process.report_fd)
        return make_waiter(process.pid)()

    def _kill_nodes(self) -> None:
        for process in list(self._processes.values()):
            os.kill(process.pid, signal.SIGKILL)
            self._reap(process)

    # Orders

    def _handle_orders(self) -> bool:
        """Obey the orders that have arrived. Return False at the first one that does not belong to this run."""
        handlers: dict[str, Callable[[Message], None]] = {
            "connect": lambda _: self._tell_nodes("connect"),
            "start": self._start_nodes,
            "stop": lambda order: self._stop_nodes(order["time"]),
            "finish": self._finish,
            "abort": self._abort,
        }
        orders = self._link.messages
        while orders and orders[0]["kind"] in handlers:
            order = orders.popleft()
            handlers[order["kind"]](order)
        return not orders

    def _start_nodes(self, order: Message) -> None:
        self._start = order["time"] + self._clock.offset
        self._bytes_at_start = self._link.sent_bytes
        self._tell_nodes(repr(self._start))

    def _stop_nodes(self, when: float) -> None:
        if not self._is_stopping:
            self._is_stopping = True
            self._stop = min(when, self._stop)
            self._tell_nodes(repr(self._stop))

    def _finish(self, order: Message) -> None:
        """Close the nodes, now that all hosts have ended, and upload the rest."""
        self._kill_nodes()
        uploaded = self._link.sent_bytes - self._bytes_at_start
        self._stop = order["end"]
        while self._next_capture <= self._stop:
            self._capture_next()
        if not math.isclose(self._last_capture, self._stop):
            self._capture(self._stop)
        self._queue_snapshots()
        self._queue_files()
        self._uploads.sends_models = True
        self._send("uploading", size=self._uploads.model_bytes)
        clocks = [self._clock, measure_clock(self._link)]
        measurements = [clock._replace(time=clock.time - self._start)._asdict() for clock in clocks]
        self._summary = {"clock": measurements, "uploaded": uploaded}

    def _abort(self, _: Message) -> None:
        self._kill_nodes()
        self._uploads.discard_models()
        self._final_replica = None
        self._queue_files()
        self._summary = {}

    # Timed work

    def _get_timeout(self) -> float:
        if self._uploads.can_send:
            return 0.0
        if self._summary is not None:
            return HEARTBEAT_INTERVAL
        due = self._next_progress
        if self._next_capture <= self._stop:
            due = min(due, self._next_capture)
        is_awaited = self._uploads.sends_models or self._context.run.max_samples is not None
        return min(due - self._now(), CHECK_INTERVAL if is_awaited else HEARTBEAT_INTERVAL)

    def _do_timed_work(self) -> None:
        if self._summary is not None:
            return
        now = self._now()
        while self._next_capture <= min(now, self._stop):
            self._capture_next()
        if self._uploads.sends_models:
            self._queue_snapshots()
        if now > 0 and self._context.run.max_samples is not None:  # nodes that exchange no messages cannot know it
            self._send_samples()
        if now >= self._next_progress:
            self._next_progress = now + HEARTBEAT_INTERVAL
            self._send_samples()
            self._queue_records()

    def _send_samples(self) -> None:
        if self._worker is not None:
            header = self._context.slots[2 * self._worker.index].header
            samples = int(header[Slot.SAMPLES])
            is_computing = bool(header[Slot.IS_COMPUTING])
            if samples > self._samples or is_computing != self._is_computing:
                self._samples = samples
                self._is_computing = is_computing
                self._send("progress", samples=samples, is_computing=is_computing)

    def _queue_records(self) -> None:
        """Queue the new records, which would otherwise be lost with the host."""
        for path in sorted(self._context.records_dir.glob("*.jsonl")):
            self._uploads.add_file(path, RECORDS, path.name)

    def _capture_next(self) -> None:
        self._capture(self._next_capture)
        self._next_capture = next(self._capture_times, math.inf)

    def _capture(self, when: float) -> None:
        """Copy the worker's replica to disk. Rank 0 is told of the time even if there is none."""
        self._last_capture = when
        if self._worker is None:
            return
        slot = self._context.slots[2 * self._worker.index + 1]
        if slot.header[Slot.KIND] != Job.REPLICA:
            self._uploads.add_model(None, "replica", time=when)
            return
        replica = Snapshot(self._worker.name, when, int(slot.header[Slot.VERSION]), 0, slot.read_input())
        has_space = shutil.disk_usage(self._context.spool_dir).free > replica.model.nbytes + RESERVED_BYTES
        if has_space:
            with suppress(OSError):  # another rank may have taken the space
                self._queue_replica(replica)
                return
        if math.isclose(when, self._stop):
            self._final_replica = replica
        else:
            self._uploads.add_model(None, "skipped", time=when)

    def _queue_replica(self, replica: Snapshot) -> None:
        try:
            path = self._replicas.put(replica)
        except OSError:
            for incomplete in self._context.spool_dir.glob(f"{_REPLICA_PREFIX}-*[0-9]"):
                incomplete.unlink()
            raise
        self._uploads.add_model(path.rename(path.with_suffix(".claimed")), "replica", time=replica.time)

    def _queue_snapshots(self) -> None:
        for path in claim_files(self._context.spool_dir):
            self._uploads.add_model(path, "snapshot")

    def _queue_files(self) -> None:
        """Queue the remaining records, and the files that an algorithm has written to its working directory."""
        records_dir = self._context.records_dir
        for path in sorted(records_dir.parent.rglob("*")):
            if path.parent == records_dir:
                self._uploads.add_file(path, RECORDS, path.name)
            elif path.is_file():
                self._uploads.add_file(path, FILES, str(path.relative_to(records_dir.parent)))
