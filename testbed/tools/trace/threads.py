"""Assignment of spans to trace threads, on which slices must not overlap.

All times are integer microseconds.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from heapq import heappop, heappush

import numpy as np
from numpy.typing import NDArray

type IntArray = NDArray[np.int64]
type BoolArray = NDArray[np.bool_]


@dataclass(frozen=True)
class Slices:
    """Slices of a node, sorted by start."""

    starts: IntArray
    ends: IntArray
    is_compute: BoolArray
    """Mask of the compute slices."""
    is_send: BoolArray
    """Mask of the send slices."""

    def select(self, mask: BoolArray) -> Slices:
        """Return the slices selected by `mask`."""
        return Slices(self.starts[mask], self.ends[mask], self.is_compute[mask], self.is_send[mask])

    @property
    def disjoint(self) -> bool:
        return bool((self.starts[1:] >= self.ends[:-1]).all())


def assign_threads(slices: Slices) -> IntArray:
    """Return a thread index for each slice, using only thread 0 if none overlap.

    If computation and communication overlap, compute slices get the lowest indices.
    """
    thread_ids = np.zeros(len(slices.starts), np.int64)
    if slices.disjoint:
        return thread_ids
    first = 0
    for mask in (slices.is_compute, ~slices.is_compute):
        if mask.any():
            thread_ids[mask] = first + _assign_first_fit(slices.select(mask))
            first = int(thread_ids[mask].max()) + 1
    return thread_ids


def _assign_first_fit(slices: Slices) -> IntArray:
    """Assign each slice to the first free thread, which minimises the number of threads."""
    if slices.disjoint:
        return np.zeros(len(slices.starts), np.int64)
    thread_ids: list[int] = []
    free: list[int] = []
    busy: list[tuple[int, int]] = []
    for start, end in zip(slices.starts.tolist(), slices.ends.tolist(), strict=True):
        while busy and busy[0][0] <= start:
            heappush(free, heappop(busy)[1])
        thread_ids.append(heappop(free) if free else len(busy))
        heappush(busy, (end, thread_ids[-1]))
    return np.array(thread_ids, np.int64)


def bind_arrows(by_thread: Sequence[Slices], times: IntArray, outgoing: bool) -> tuple[IntArray, IntArray]:
    """Bind message endpoints to slices, because viewers only draw arrows that start and end inside one.

    An outgoing message binds to its send slice, or else to the slice that ends at its send time. An incoming message
    binds to the slice that ends at its arrival, one microsecond before the end.

    Returns:
        The thread index (-1 if there is no slice) and the adjusted timestamp of each endpoint.
    """
    thread, adjusted_times = np.full(len(times), -1, np.int64), times.copy()
    for index in reversed(range(len(by_thread))):  # prefer communication threads, which come last
        slices = by_thread[index]
        if not len(slices.starts):
            continue
        previous = np.searchsorted(slices.starts, times, "left") - 1
        current = np.searchsorted(slices.starts, times, "right") - 1
        ending = (previous >= 0) & (times <= slices.ends[previous])
        inside = (current >= 0) & (times < slices.ends[current])
        if outgoing:
            ending &= ~(inside & slices.is_send[current])
        matches = (thread < 0) & (ending | inside)
        adjusted_times[matches] = np.where(ending, np.minimum(times, slices.ends[previous] - 1), times)[matches]
        thread[matches] = index
    return thread, adjusted_times
