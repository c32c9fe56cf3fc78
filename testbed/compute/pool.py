"""Additional compute processes for a simulated run, which start once its jobs have proved expensive.

A job is a function of the objective, so its result does not depend on the process that runs it. Jobs wait in one
queue, from which the run's own process also takes work whenever it needs a result. A job that fails or is lost in
another process is repeated in the run's own, which therefore raises the same errors as it would alone.

The processes descend from a launcher that is forked before the run loads anything, and build their own objectives.
A later fork would share CUDA contexts, threads and the open files of datasets.
"""

import ctypes
import os
import pickle
import select
import signal
import struct
import sys
import tempfile
import time
import warnings
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import IO, Any, NoReturn

import numpy as np

from testbed.compute.threads import use_threads
from testbed.record.output import Origin, attribute_output, get_origin
from testbed.workload.gpu.device_vector import DeviceVector
from testbed.workload.objective import Objective

_MFD_CLOEXEC = 1

MIN_JOB_TIME, MIN_TIME_PER_BYTE = 1e-3, 1e-9
"""Seconds that a job must take to be worth a transfer: a fixed part, and a part per byte of the model."""
START_AFTER = 0.5
"""Seconds spent on such jobs after which processes start."""
LONG_JOB_TIME = 2.0
"""Seconds above which a single job starts the processes, and the next job waits for the first of them."""
SLOTS_PER_PROCESS, MAX_SLOTS = 4, 256
"""Number of jobs that other processes can see at a time. Each needs a file descriptor."""
_MESSAGE = struct.Struct("i")
_READY, _EXITED, _UNREPEATABLE = -1, -2, -3
"""Responses other than the index of a slot whose job has finished."""
_ENDED = "a compute process failed, so the run continues with only one; if memory ran out, lower torch.processes"
_KEEPS_STATE = (
    "the workload keeps state between steps, so the run uses one compute process regardless of torch.processes"
)


@dataclass(eq=False)
class _Job:
    function: Callable[..., Any]
    args: tuple[Any, ...]
    done: bool = False
    result: Any = None
    error: Exception | None = None
    origin: Origin | None = None
    """The node and the time at which a queued job was submitted."""


class ComputePool:
    """Queue of jobs, and the processes that take jobs from it."""

    def __init__(
        self, build: Callable[[int], Objective], acquire: Callable[[int], Sequence[int]], max_processes: int,
        private_fds: Sequence[int] = (), warn: Callable[[str], object] = warnings.warn,
    ) -> None:  # fmt: skip
        """Fork the launcher. The caller must not have started a thread or used PyTorch.

        Args:
            build: Function that creates the objective of the process with a given index.
            acquire: Function that returns the indices of processes to start now, given how many are still starting.
            max_processes: Maximum number of processes, including this one.
            private_fds: Descriptors that the other processes must close.
            warn: Function that is called once if the run has to continue without the other processes.
        """
        self._acquire = acquire
        self._warn = warn
        (self._requests, self._request_writer), (self._responses, response_writer) = os.pipe(), os.pipe()
        launch_reader, self._launch_writer = os.pipe()
        for fd in (self._requests, self._responses):
            os.set_blocking(fd, False)
        self._slots = [open_memory_file() for _ in range(min(SLOTS_PER_PROCESS * max_processes, MAX_SLOTS))]
        self.num_slots = len(self._slots)
        self._launcher = os.fork()
        if not self._launcher:
            for fd in (*private_fds, self._request_writer, self._responses, self._launch_writer):
                os.close(fd)
            _launch(launch_reader, response_writer, partial(_serve, build, self._slots, self._requests))
        os.close(launch_reader)
        os.close(response_writer)
        self._free = list(range(self.num_slots))
        self._queued: dict[int, _Job] = {}
        """Jobs by slot."""
        self._backlog: deque[_Job] = deque()
        """Jobs that are waiting for a slot."""
        self._durations: defaultdict[object, deque[float]] = defaultdict(lambda: deque([0.0], maxlen=2))
        """Latest durations of each function. The shorter one counts, since any call can be interrupted."""
        self._time_to_start = START_AFTER
        self._num_starting = self._num_ready = 0
        self._is_closed = False
        self.error: Exception | None = None
        """The first error of any job."""

    def submit[T](self, objective: Objective, function: Callable[..., T], *args: Any) -> Callable[[], T]:
        """Start `function(objective, *args)`, and return a function that waits for its result or raises its error.

        Arrays among the arguments may be modified afterwards.
        """
        job = _Job(function, args)
        durations = self._durations[function]
        duration = durations[-1] if durations[-1] > LONG_JOB_TIME else min(durations)
        if is_expensive := duration > MIN_JOB_TIME + MIN_TIME_PER_BYTE * objective.initial.nbytes:
            self._grow(duration)
            self._receive()
        if is_expensive and self._num_ready:
            job.args = tuple(arg.copy() if isinstance(arg, np.ndarray | DeviceVector) else arg for arg in args)
            job.origin = get_origin()
            self._backlog.append(job)
            self._fill_slots()
        else:
            self._run(objective, job)
        return partial(self._wait, objective, job)

    def close(self) -> None:
        """End the other processes. Remaining and later jobs run in this one."""
        if not self._is_closed:
            self._is_closed, self._num_ready = True, 0
            for fd in (self._launch_writer, self._request_writer, self._requests, self._responses):
                os.close(fd)
            os.kill(self._launcher, signal.SIGTERM)  # processes forked by user code may hold its pipe open
            os.waitpid(self._launcher, 0)
            for slot in self._slots:
                slot.close()
            self._queued.clear()
            self._backlog.clear()

    def _grow(self, duration: float) -> None:
        self._time_to_start -= duration
        if self._time_to_start <= 0 and not self._is_closed:
            self._time_to_start = START_AFTER
            indices = self._acquire(self._num_starting)
            for index in indices:
                self._num_starting += 1
                with suppress(BrokenPipeError):
                    os.write(self._launch_writer, _MESSAGE.pack(index))
            if indices and duration > LONG_JOB_TIME and not self._num_ready:
                select.select([self._responses], [], [], duration)

    def _run(self, objective: Objective, job: _Job) -> None:
        start = time.perf_counter()
        try:
            if job.origin is None:
                job.result = job.function(objective, *job.args)
            else:
                with attribute_output(job.origin):
                    job.result = job.function(objective, *job.args)
        except Exception as error:  # raised when the result is requested
            job.error, self.error = error, self.error or error
        job.done, job.args = True, ()
        self._durations[job.function].append(time.perf_counter() - start)

    def _fill_slots(self) -> None:
        while self._backlog and self._free:
            index, job = self._free.pop(), self._backlog.popleft()
            try:
                _store(self._slots[index], (job.function, job.args, job.origin))
            except OSError:  # out of memory or space
                self.close()
                self._warn(_ENDED)
                return
            self._queued[index] = job
            os.write(self._request_writer, _MESSAGE.pack(index))

    def _receive(self) -> None:
        while not self._is_closed and (index := _read_message(self._responses)) is not None:
            if index in (_EXITED, _UNREPEATABLE):
                self.close()
                self._warn(_ENDED if index == _EXITED else _KEEPS_STATE)
            elif index == _READY:
                self._num_starting, self._num_ready = self._num_starting - 1, self._num_ready + 1
            else:
                job = self._queued.pop(index)
                job.done, job.result = _load(self._slots[index])
                job.args = () if job.done else job.args
                self._free.append(index)

    def _wait(self, objective: Objective, job: _Job) -> Any:
        while True:
            if not job.done:
                self._receive()
                self._fill_slots()
            if job.done:
                break
            if job in self._backlog:
                self._backlog.remove(job)
            # Taking another node's job delays the simulation, which is useless if every job has a process.
            should_help = len(self._queued) == 1 or len(self._queued) > self._num_ready
            if job not in self._queued.values():
                self._run(objective, job)
            elif should_help and (index := _read_message(self._requests)) is not None:
                other = self._queued.pop(index)
                self._free.append(index)
                self._fill_slots()
                self._run(objective, other)
            else:
                select.select([self._responses], [], [], 1.0)
        if job.error is not None:
            raise job.error
        return job.result


class PooledObjective(Objective):
    """Objective whose jobs may run in other processes."""

    pool: ComputePool | None = None

    def map[T](self, function: Callable[..., T], arguments: Sequence[tuple[Any, ...]]) -> Iterator[T]:
        # Only this process knows the step of the model that it evaluates.
        if (pool := self.pool) is None or len(arguments) < 2 or self.workload.traits.reads_progress:
            yield from super().map(function, arguments)
            return
        pending: deque[Callable[[], T]] = deque()
        for args in arguments:
            pending.append(pool.submit(self, function, *args))
            if len(pending) > pool.num_slots:
                yield pending.popleft()()
        while pending:
            yield pending.popleft()()


def open_memory_file() -> IO[bytes]:
    """Open an anonymous file, in memory if possible. Python builds such as conda's lack `os.memfd_create`."""
    memfd_create = getattr(ctypes.CDLL(None), "memfd_create", None)  # Linux only
    if memfd_create is not None and (fd := memfd_create(b"job", _MFD_CLOEXEC)) >= 0:
        return open(fd, "r+b", 0)
    return tempfile.TemporaryFile("r+b", 0)


def _store(slot: IO[bytes], value: object) -> None:
    slot.seek(0)
    with open(slot.fileno(), "wb", closefd=False) as file:
        pickle.dump(value, file, protocol=5)  # which writes arrays without copying them first


def _load(slot: IO[bytes]) -> Any:
    slot.seek(0)
    with open(slot.fileno(), "rb", closefd=False) as file:
        return pickle.load(file)


def _read_message(fd: int) -> int | None:
    """Return the next message, `_EXITED` if the pipe is closed, or None if it is empty."""
    try:
        raw = os.read(fd, _MESSAGE.size)
    except BlockingIOError:
        return None
    return int(_MESSAGE.unpack(raw)[0]) if raw else _EXITED


def _launch(commands: int, responses: int, serve: Callable[[int, int], None]) -> NoReturn:
    """Fork a process for each index that arrives. End them all when one exits or the run ends."""
    children: list[int] = []

    def end(*_: object) -> NoReturn:
        signal.pthread_sigmask(signal.SIG_BLOCK, signals)
        with suppress(OSError):
            os.write(responses, _MESSAGE.pack(_EXITED))
        for pid in children:
            os.kill(pid, signal.SIGKILL)
        for pid in children:
            os.waitpid(pid, 0)
        os._exit(0)

    signals = signal.SIGCHLD, signal.SIGTERM
    try:
        for number in signals:
            signal.signal(number, end)
        while (index := _read_message(commands)) is not None and index != _EXITED:
            signal.pthread_sigmask(signal.SIG_BLOCK, signals)
            if pid := os.fork():
                children.append(pid)
            else:
                for number in signals:
                    signal.signal(number, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)
            if not pid:
                try:
                    serve(responses, index)
                finally:
                    os._exit(0)
    finally:
        end()


def _serve(
    build: Callable[[int], Objective], slots: Sequence[IO[bytes]], requests: int, responses: int, process_index: int
) -> None:
    """Run jobs until the queue is closed, unless user code keeps state that would make results depend on the order."""
    objective = build(process_index)
    with use_threads(objective.threads):
        is_repeatable = objective.is_repeatable()
    if not is_repeatable:
        os.write(responses, _MESSAGE.pack(_UNREPEATABLE))
        return
    os.write(responses, _MESSAGE.pack(_READY))
    while (index := _read_message(requests)) != _EXITED:
        if index is None:
            select.select([requests], [], [], 1.0)
            continue
        try:
            function, args, origin = _load(slots[index])
            with attribute_output(origin), use_threads(objective.threads):
                _store(slots[index], (True, function(objective, *args)))
        except Exception:  # the run's process repeats the job
            _store(slots[index], (False, None))
        sys.stdout.flush()  # user code may have printed
        os.write(responses, _MESSAGE.pack(index))
