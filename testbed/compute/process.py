"""The compute processes: torch lives here, imported once per command.

`python -m testbed.compute.process [MODULE ...] FD ...` imports the modules and forks, so that there is one process per
socket. Each talks to the command over its socket, one JSON object per packet: first it sends its own process ID; then a
packet with three file descriptors adds a guest, and evaluations go back. All processes read the same ring pipes, so
whichever is free takes the next job.
"""

from __future__ import annotations

import importlib
import json
import os
import selectors
import socket
import struct
import sys
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NoReturn

from testbed.compute.jobs import do_job
from testbed.compute.replicas import Replicas, evaluate_shown
from testbed.compute.shared_memory import PAUSE, Job, Slot, Slots, Status
from testbed.compute.snapshot import Evaluation, Snapshot
from testbed.compute.spool import claim, take
from testbed.spec.run import Workload
from testbed.spec.serialisation import from_plain
from testbed.workload.objective import Objective


@dataclass
class Guest:
    """A running guest, as seen by this process."""

    name: str
    objective: Objective
    slots: list[Slot]
    ring: int
    answer: int
    spool: Path | None
    """Where a run in real time leaves its models; each ring announces new ones."""


class ComputeProcess:
    """The main loop: doorbells first, then evaluation slice by slice, then sleep."""

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._selector = selectors.DefaultSelector()
        self._selector.register(control, selectors.EVENT_READ, None)
        self._guests: dict[str, Guest] = {}
        self._waiting: deque[tuple[str, Snapshot | Replicas | Path]] = deque()
        """Names of guests, each with a model to evaluate or its file in a spool."""
        self._current: tuple[str, Iterator[Evaluation | None]] | None = None
        self._leaving: set[str] = set()

    def run(self) -> None:
        """Serve until the parent closes the socket."""
        self._send(pid=os.getpid())
        while True:
            busy = self._current is not None or bool(self._waiting)
            for key, _ in self._selector.select(0 if busy else None):
                if key.data is None:
                    if not self._add_guest():
                        return
                else:
                    self._serve(key.data)
            self._evaluate_a_slice()
            self._remove_finished_guests()

    def _send(self, **line: object) -> None:
        self._control.sendall(json.dumps(line).encode())

    def _add_guest(self) -> bool:
        """Set up a new guest; return False if the parent is gone."""
        raw, descriptors, _, _ = socket.recv_fds(self._control, 65536, 3)
        if not raw:
            return False
        order = json.loads(raw)
        memory, ring, answers = descriptors
        try:
            load = from_plain(Workload, order["workload"])
            objective = Objective(load, len(order["sites"]), order["seed"], order["sites"], order["device"])
            if order["measured"]:
                objective.warm_up()
            slots = Slots(**order["slots"]).map(memory)
        except Exception as error:  # this guest cannot be served; the others can
            os.close(ring)
            os.close(answers)
            self._send(guest=order["guest"], failed=f"{type(error).__name__}: {error}")
            return True
        finally:
            os.close(memory)
        os.set_blocking(ring, False)
        spool = None if order["spool"] is None else Path(order["spool"])
        guest = Guest(order["guest"], objective, slots, ring, answers, spool)
        self._guests[guest.name] = guest
        self._selector.register(ring, selectors.EVENT_READ, guest)
        return True

    def _serve(self, guest: Guest) -> None:
        try:
            raw = os.read(guest.ring, 4)
        except BlockingIOError:
            return  # another process was faster
        if guest.spool is not None:
            self._waiting += [(guest.name, path) for path in claim(guest.spool)]
        if not raw:
            self._selector.unregister(guest.ring)
            os.close(guest.ring)
            os.close(guest.answer)
            self._leaving.add(guest.name)
            return
        if guest.spool is not None:
            return
        number = struct.unpack("I", raw)[0]
        numbers = guest.slots[number].integers
        if numbers[Slot.KIND] == Job.SETTLE:
            self._settle()
            numbers[Slot.STATUS] = Status.OK
        else:
            do_job(guest.objective, guest.slots, number, lambda shown: self._waiting.append((guest.name, shown)))
        with suppress(BrokenPipeError):  # the guest is gone, which its ring will show next
            os.write(guest.answer, raw)

    def _settle(self) -> None:
        """Evaluate more of what this process keeps; results of other processes, or not yet received, need a moment.

        The guest asks again until all is evaluated, and others are served in between.
        """
        if self._current is None and not self._waiting:
            time.sleep(PAUSE)
        self._evaluate_a_slice()

    def _evaluate_a_slice(self) -> None:
        if self._current is None and self._waiting:
            name, waiting = self._waiting.popleft()
            try:
                shown = take(waiting) if isinstance(waiting, Path) else waiting
            except FileNotFoundError:
                return  # its run has failed, and the folder was removed with it
            self._current = name, evaluate_shown(self._guests[name].objective, shown)
        if self._current is None:
            return
        name, rows = self._current
        try:
            row = next(rows)
        except StopIteration:
            self._current = None
            self._send(guest=name, evaluated=True)
        except Exception as error:  # this run fails, and no other
            self._current = None
            self._send(guest=name, failed=f"evaluating failed: {type(error).__name__}: {error}")
        else:
            if row is not None:
                self._send(guest=name, **asdict(row))

    def _remove_finished_guests(self) -> None:
        """Forget guests that have ended, once their last snapshot is evaluated."""
        if not self._leaving or self._current is not None:
            return
        for name in self._leaving - {name for name, _ in self._waiting}:
            self._leaving.discard(name)
            del self._guests[name]
            self._send(guest=name, finished=True)


def serve(control: socket.socket) -> None:
    """Serve over one socket until its other end is closed."""
    with suppress(BrokenPipeError, ConnectionResetError, KeyboardInterrupt):  # the command has ended, so end too
        ComputeProcess(control).run()


def main() -> None:
    """Start one process per inherited socket; this one serves the first."""
    descriptors = [int(word) for word in sys.argv[1:] if word.isdigit()]
    for module in sys.argv[1 : -len(descriptors)]:
        importlib.import_module(module)
    first, *others = (socket.socket(fileno=descriptor) for descriptor in descriptors)
    forked = []
    for number, control in enumerate(others):
        pid = os.fork()
        if pid == 0:
            for other in (first, *others[:number], *others[number + 1 :]):
                other.close()  # an open copy would hide the end of a process
            serve(control)
            _exit()
        forked.append(pid)
    for control in others:
        control.close()
    serve(first)
    for pid in forked:
        os.waitpid(pid, 0)
    _exit()


def _exit() -> NoReturn:
    """Exit at once: torch would take a second to clean up, and the command waits for it."""
    sys.stdout.flush()  # output of the user's own code
    os._exit(0)


if __name__ == "__main__":
    main()
