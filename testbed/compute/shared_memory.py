"""Memory shared between a guest and the compute service, divided into numbered slots.

A slot carries one job at a time: a page of numbers and text, the given vector, the resulting vector, and the
optimiser's state. Both sides map the same file, so nothing is copied on the way. Offsets are bytes.
"""

from __future__ import annotations

import mmap
import time
from dataclasses import dataclass
from enum import IntEnum

import numpy as np

from testbed.api import Vector

PAGE = 4096
TRIES, PAUSE = 1000, 0.001
"""attempts to read a vector that is being written, and seconds between them."""
_NUMBERS = 64  # of int64 and of float64, 512 bytes each
_TEXT = 1024  # where the text begins in a slot's page


class Job(IntEnum):
    """The kinds of job that a slot can request."""

    INITIAL = 1
    """The initial model."""
    GRADIENT = 2
    """The mean gradient of one mini-batch at the given model."""
    TRAIN = 3
    """The given model after some local steps."""
    SNAPSHOT = 4
    """Keep the given model and evaluate it when there is time."""
    REPLICA = 5
    """Not a job: this slot holds a living worker's latest model."""
    REPLICAS = 6
    """Keep what all slots of kind REPLICA hold and evaluate it when there is time."""
    SETTLE = 7
    """Evaluate now what has been kept."""
    RAW_GRADIENT = 8
    """Like GRADIENT, but without clipping and the L2 penalty."""


class Status(IntEnum):
    """How a job ended."""

    OK = 0
    FAILED = 1


def _pages(size: int) -> int:
    return -(-size // PAGE) * PAGE


@dataclass(frozen=True)
class Slots:
    """Layout of the memory: two slots for each node, for jobs and for snapshots, and one to capture all replicas.

    A snapshot has no result, so its slot has no room for one; the last slot has no room for vectors at all. Otherwise a
    large model would fill a guest's address space.
    """

    nodes: int
    dimension: int
    """parameters of the model."""
    remembers: bool
    """Whether the optimiser has a state, which takes two more vectors in a slot for jobs."""

    @property
    def count(self) -> int:
        return 2 * self.nodes + 1

    @property
    def size(self) -> int:
        """Total bytes."""
        return self.offset(self.count - 1) + PAGE

    def offset(self, index: int) -> int:
        """Return where a slot begins."""
        vector, moments = _pages(4 * self.dimension), _pages(8 * self.dimension) * self.remembers
        return index * (PAGE + vector) + -(-index // 2) * (vector + moments)

    def map(self, descriptor: int) -> list[Slot]:
        """Map the slots of an open file or of the guest's /dev/mmapper."""
        memory = mmap.mmap(descriptor, self.size)
        return [Slot(memory, index, self) for index in range(self.count)]


class Slot:
    """One slot, as views on the shared memory."""

    KIND, RANK, FIRST, STEPS, STATUS, VERSION, SAMPLES, BATCH, RESET, OPTIMISED = range(10)
    LOSS, TIME, LR, COST, BUSY = range(5)
    CHANGES = 12
    """Integer: how often a change of the given vector has begun or ended, so it is complete while this is even."""
    STEPS_DUE, STEPS_LATE = 10, 11
    """Integers of runs in real time: jobs whose time was modelled, and how many of them took longer in reality."""
    MODELLED, OVERTIME, WOKEN_LATE, WOKEN_LATEST = range(5, 9)
    """Floats of the same, in seconds: what jobs should have taken, what they took beyond that, and how late a worker
    was woken, in total and at worst."""
    SHOWN = 13
    """Integer: snapshots, or captures of all replicas, submitted for evaluation from this slot."""
    EVALUATED, REACHED = 14, 15
    """In the last slot, integers written by the command: how many of all these are evaluated, and whether the target is
    reached."""
    PROCESSED = 20
    """Integer: samples that all workers had processed when the job was given."""
    PORTS, USED = slice(16, 19), slice(16, 19)
    """In the last slot: integers, the numbers of the fullest ports; floats, the utilisation of each."""

    def __init__(self, memory: mmap.mmap, index: int, slots: Slots) -> None:
        base, dimension = slots.offset(index), slots.dimension
        given = 0 if index == slots.count - 1 else dimension
        made = dimension * (index % 2 == 0 and given > 0)
        self.index = index
        self.integers = np.frombuffer(memory, np.int64, _NUMBERS, base)
        self.floats = np.frombuffer(memory, np.float64, _NUMBERS, base + 8 * _NUMBERS)
        second = base + PAGE + _pages(4 * dimension)
        self.given: Vector = np.frombuffer(memory, np.float32, given, base + PAGE if given else 0)
        self.made: Vector = np.frombuffer(memory, np.float32, made, second if made else 0)
        moments, third = 2 * made * slots.remembers, second + _pages(4 * dimension)
        self.moments: Vector = np.frombuffer(memory, np.float32, moments, third if moments else 0)
        """The optimiser's, from one job of local steps to the next; OPTIMISED counts its steps."""
        self._text = np.frombuffer(memory, np.uint8, PAGE - _TEXT, base + _TEXT)

    def set_given(self, vector: Vector) -> None:
        """Set the given vector, which others may read at any time."""
        self.integers[Slot.CHANGES] += 1
        self.given[:] = vector
        self.integers[Slot.CHANGES] += 1

    def consistent_copy(self) -> Vector:
        """Return a copy of the given vector as it was between two changes; if its writer died in one, what there is."""
        for _ in range(TRIES):
            before = int(self.integers[Slot.CHANGES])
            vector = self.given.copy()
            if before % 2 == 0 and self.integers[Slot.CHANGES] == before:
                break
            time.sleep(PAUSE)
        return vector

    @property
    def text(self) -> str:
        """A node's name for a snapshot, the reason for a failed job."""
        return bytes(self._text).split(b"\0", 1)[0].decode(errors="replace")

    @text.setter
    def text(self, value: str) -> None:
        raw = value.encode()[: len(self._text) - 1] + b"\0"
        self._text[: len(raw)] = np.frombuffer(raw, np.uint8)
