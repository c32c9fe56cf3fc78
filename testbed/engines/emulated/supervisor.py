"""One run from the command's side: start it, follow it, collect its results, and mark it DONE or FAILED."""

from __future__ import annotations

import json
import os
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from typing import Any

from testbed.compute.live_status import LiveStatus
from testbed.compute.service import ComputeService, ServiceDied
from testbed.compute.shared_memory import Slots
from testbed.engines.emulated.byte_accounting import reconcile
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.host.suspension import beyond_limit
from testbed.engines.inputs import describe_inputs
from testbed.node.algorithm_loader import find_algorithm
from testbed.node.placement import Place, places
from testbed.record.evaluations import Evaluations
from testbed.record.progress import Progress, State
from testbed.record.provenance.environment import environment
from testbed.record.run_dir import RunFolder
from testbed.record.tables import TABLES, jsonl_to_parquet, read_rows, write_rows
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain
from testbed.workload.layout import tensors
from testbed.workload.partition.class_counts import holdings

_STATES: dict[str, State] = {
    "booted": "booting", "built": "probing", "probing": "probing", "probed": "probing", "ready": "probing",
    "training": "training", "progress": "training", "done": "evaluating",
}  # fmt: skip


class SupervisedRun:
    """A run under way. The engine calls `follow` often and `close` once it is `finished`."""

    def __init__(
        self, process: RunProcess, run: RunSpec, folder: RunFolder, show: Callable[[Progress], None], *, evaluators: int
    ) -> None:
        """`evaluators` are the processes of the compute service, each of which reports when it has finished."""
        self.finished = False
        self.pidfd = -1
        self.process, self._run, self._folder, self._show = process, run, folder, show
        self._started = self._last_output = time.monotonic()
        self._state: State = "booting"
        self._time, self._sent = 0.0, 0
        self._live_status: LiveStatus | None = None
        self._activity: dict[str, dict[str, Any]] = {}
        self._evaluations, self._evaluated = Evaluations(run), 0
        self._timestamps: list[dict[str, Any]] = []
        self._unfinished = evaluators
        self._done_reported = False
        self._process_gone = False

    @cached_property
    def _places(self) -> list[Place]:
        return places(self._run, find_algorithm(self._run.algorithm))

    def start(self, service: ComputeService, *, keep_going: bool) -> None:
        """Prepare the run's folder and the shared memory, and start its process."""
        run, folder, private = self._run, self._folder, self.process.folder
        folder.begin(run, {**environment(self.process.kernel, run.algorithm), **describe_inputs(run)})
        layout = tensors(run.workload.model, run.workload.data)
        slots = Slots(len(self._places), layout[-1].stop, run.workload.has_state)
        memory, planned = private / "slots", self.process.plan(run)
        handles = service.add_guest(self.process.name, run, memory, slots, self.process.spool)
        try:
            self._live_status = LiveStatus(memory, slots, run.network.workers, [port.name for port in planned.ports])
            order = {
                "run": to_plain(run), "plan": to_plain(planned),
                "tensors": to_plain(layout), "results": str(folder.path.resolve()), "keep_going": keep_going,
            }  # fmt: skip
            self.process.start(run, order, handles, slots)
        finally:
            os.close(handles.ring)
            os.close(handles.answer)
        self.pidfd = self.process.pidfd()
        self._show_progress()

    @contextmanager
    def isolate_failure(self) -> Iterator[None]:
        """Let an error in the body fail this run only, unless the compute service has died."""
        try:
            yield
        except ServiceDied:
            raise
        except Exception as error:
            self.fail(f"{type(error).__name__}: {error}", traceback.format_exc())

    def handle(self, message: dict[str, Any]) -> None:
        """Handle what a compute process reported about this run."""
        self._last_output = time.monotonic()  # a guest may stand still until its models are evaluated
        if "failed" in message:
            self.fail(f"compute service: {message['failed']}")
        elif "finished" in message:
            self._unfinished -= 1
        elif "evaluated" in message:
            self._evaluated += 1
            if self._live_status is not None:
                self._live_status.set_evaluated(self._evaluated, self._evaluations.reached)
        else:
            self._evaluations.add(message)
            self._show_progress()

    def process_ended(self) -> None:
        """Note that the run's process has ended, for whatever reason."""
        self._process_gone = True

    def follow(self, now: float, whole: float, silence: float) -> None:
        """Read the console, enforce the limits, and finish the run once nothing more can come."""
        for line in self.process.lines():
            self._last_output = now
            self._handle_line(line)
        if self.finished:
            return
        if now - self._started > whole:
            self.process.kill()
            self._write_tables()
            self.fail(beyond_limit(whole))
        elif self._process_gone:
            self._conclude()
        elif now - self._last_output > silence:
            self.fail(f"no output from {self.process.known_as} for {silence:g} s; killed as hung")

    def leave_out(self, pause: float) -> None:
        """Let no limit count these last seconds, in which the command was stopped."""
        self._started += pause
        self._last_output += pause

    def _handle_line(self, line: dict[str, Any]) -> None:
        state = line["state"]
        if state == "failed":
            self.fail(line["reason"], line.get("trace", ""))
            return
        if "host_ns" in line:
            self._timestamps.append(
                {"state": state, "host": line["host_ns"] / 1e9 - self._started, "held": line["held_ns"] / 1e9}
            )
        self._done_reported = self._done_reported or state == "done"
        self._time = line.get("time", self._time)
        self._sent = line.get("sent_bytes", self._sent)
        self._state = _STATES[state]
        if state == "progress" and self._live_status is not None:
            self._activity = self._live_status.at(self._time)
        self._show_progress()

    def _conclude(self) -> None:
        """The process has ended: fail the run unless it had reported `done`, else wait for the evaluation."""
        if not self._done_reported:
            self.fail(self.process.exit_reason())
        elif self._unfinished == 0:
            self._collect()
            self._folder.finish()
            self._state, self.finished = "done", True
            self._show_progress()

    def _write_tables(self) -> list[str]:
        """Turn the records, which were written line by line, into tables; return those whose last line is cut off."""
        for name, rows in {**self._evaluations.tables, "classes": holdings(self._run)}.items():
            write_rows(self._folder.table(name), name, rows)
        return [table for table in TABLES if jsonl_to_parquet(self._folder.path, table).dropped]

    def _collect(self) -> None:
        """Write all that a finished run leaves."""
        if cut := self._write_tables():
            raise ValueError(f"a line of {cut[0]} is truncated although the run ended normally")
        self._folder.drop_lines()
        self._write_profile()
        self._reconcile()

    def _reconcile(self) -> None:
        """Add to the fidelity record whether messages, TCP and ports agree on what was sent."""
        hosts = {place.name: place.host for place in self._places}
        rows = (read_rows(self._folder.table(table)) for table in ("connections", "messages", "links"))
        path = self._folder.path / "fidelity.json"
        fidelity = {**json.loads(path.read_text()), "sent": reconcile(self._run, hosts, *rows)}
        path.write_text(json.dumps(fidelity, indent=1) + "\n")

    def _write_profile(self) -> None:
        """Write where the wall-clock time went, from the run's own timestamps."""
        ended = {"state": "evaluated", "host": time.monotonic() - self._started, "held": None}
        (self._folder.path / "profile.json").write_text(json.dumps([*self._timestamps, ended], indent=1) + "\n")

    def fail(self, reason: str, detail: str = "") -> None:
        """Kill this run and mark it FAILED. Only the first reason is kept."""
        if self.finished:
            return
        self.process.kill()
        tail = self.process.tail()
        self._folder.fail("\n".join(part for part in (reason, detail, "", "console:", tail) if part))
        self._state, self.finished = "failed", True
        self._show_progress(reason.splitlines()[0])

    def close(self) -> None:
        """End the process and release everything that the run holds."""
        self._live_status = None  # it maps the guest's memory
        self.process.close()
        if self.pidfd >= 0:
            os.close(self.pidfd)
            self.pidfd = -1

    def _show_progress(self, detail: str = "") -> None:
        self._show(
            Progress(
                self._run.title, self._run.seed, self._state, self._time, self._evaluations.score,
                self._sent, time.monotonic() - self._started, detail,
                dead=sorted(self._run.failed_hosts(self._time)), scored=self._evaluations.scored, **self._activity,
            )
        )  # fmt: skip
