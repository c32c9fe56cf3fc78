"""The interval of a process's log that holds its timed steps, including the exchange that ends its last round."""

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple

type Events = Sequence[Sequence[Any]]
"""The events of a process: the kind, the time, and values that depend on the kind."""
type Logs = Sequence[tuple[str, Events]]
"""The host and the events of each process."""
MIN_EXCHANGE = 1 << 16
"""Fewer bytes than this are control traffic, such as a reduced loss."""


@dataclass(frozen=True)
class TimedSteps:
    """The steps of one process over which the summary averages."""

    host: str
    events: Events
    starts: tuple[float, ...]
    """The time at which each step starts."""
    last_update: float
    end: float
    """The end of the last step, with any exchange that follows its update."""
    compute: float
    """Seconds charged per step."""
    omits_first: bool

    @property
    def start(self) -> float:
        """The start of the first timed step."""
        return self.starts[0]

    @property
    def first_pass(self) -> float:
        """The time at which training begins. It follows `start` if a transfer opens the first round."""
        return float(select_events(self.events, "forward", "backward")[0][1])

    @property
    def count(self) -> int:
        """Number of steps."""
        return len(self.starts)


class _Transfer(NamedTuple):
    end: float
    issued: float
    name: str
    group: str
    size: int

    @property
    def signature(self) -> tuple[str, str, int]:
        return self.name, self.group, self.size


def select_events(events: Events, *kinds: str) -> list[Sequence[Any]]:
    """Return the events of the given kinds."""
    return [event for event in events if event[0] in kinds]


def count_sent(events: Events, start: float, end: float) -> Counter[int]:
    """Return the bytes of the collectives issued in an interval, by the receiver's rank."""
    sent: Counter[int] = Counter()
    for event in events:
        for rank, size in event[2] if event[0] == "send" and start < event[1] <= end else ():
            sent[rank] += size
    return sent


def _find_step_ends(events: Events) -> list[Sequence[Any]]:
    """Return each first optimiser step after a backward pass or, if there is none, the backward passes."""
    marks = select_events(events, "backward", "update")
    updates = [second for first, second in pairwise(marks) if (first[0], second[0]) == ("backward", "update")]
    return updates or select_events(marks, "backward")


def _find_later_starts(events: Events, ends: Sequence[float]) -> list[float]:
    """Return the start of each step after the first: its first forward pass, or else the end of the step before."""
    forwards = [*(event[1] for event in select_events(events, "forward")), math.inf]
    starts = []
    for previous, end in pairwise(ends):
        forward = forwards[bisect_left(forwards, previous)]
        starts.append(forward if forward <= end else previous)
    return starts


def _find_exchanges(transfers: Sequence[_Transfer], ends: list[float], starts: list[float]) -> list[list[_Transfer]]:
    """Return the transfers of each gap between two steps that has any, given the starts of the later steps."""
    gaps: dict[int, list[_Transfer]] = {}
    for item in transfers:
        index = bisect_left(ends, item.issued) - 1
        if 0 <= index < len(starts) and item.issued <= starts[index]:
            gaps.setdefault(index, []).append(item)
    return list(gaps.values())


def _find_last_exchange(
    transfers: Sequence[_Transfer], exchanges: list[list[_Transfer]], start: float, last_update: float
) -> list[_Transfer]:
    """Return the transfers that finish after the last update and belong to training.

    In a group that training has used, a kind of collective that never occurred between steps belongs to a final
    evaluation or checkpoint.
    """
    used_groups = {item.group for item in transfers if start <= item.issued <= last_update}
    repeated = {(item.name, item.group) for exchange in exchanges for item in exchange}
    selected = []
    for item in transfers:
        is_new = item.issued > last_update and (item.name, item.group) not in repeated
        if item.end > last_update and not (is_new and item.group in used_groups):
            selected.append(item)
    return selected


def _find_round_start(
    transfers: Sequence[_Transfer], whole: list[_Transfer], last: list[_Transfer], start: float
) -> float:
    """Move `start` before the transfers that open a round: those of a `whole` exchange that the `last` one lacks."""
    missing = Counter(item.signature for item in whole) - Counter(item.signature for item in last)
    opening = start
    for item in reversed([item for item in transfers if item.issued < start]):
        if not missing[item.signature]:
            break
        missing[item.signature] -= 1
        opening = item.issued
    return start if missing.total() else opening


def _sends_less(first: Counter[int], rest: Counter[int], count: int) -> bool:
    """Return whether the first step sends less than the mean of the `count` others, in total or to some rank."""
    if first.total() < 0.95 * rest.total() / count:
        return True
    return any(count * first[rank] + MIN_EXCHANGE < 0.95 * size for rank, size in rest.items())


def find_timed_steps(host: str, events: Events, keep_first: bool = False) -> TimedSteps | None:
    """Return the steps of a process, from its first forward pass to its last update or the exchange that follows it.

    The first step also opens the connections, and DDP does not overlap it. It is therefore omitted, unless it sends
    less than the mean: the steps then form rounds, as in DiLoCo, of which all steps must count.
    """
    if not (marks := _find_step_ends(events)):
        return None
    ends = [event[1] for event in marks]
    first = next((event for event in select_events(events, "forward") if event[1] <= ends[0]), marks[0])
    starts = _find_later_starts(events, ends)
    transfers = [_Transfer(*event[1:]) for event in select_events(events, "transfer")]
    transfers.sort(key=lambda item: item.issued)
    exchanges = _find_exchanges(transfers, ends, starts)

    later = [event for event in events if event[1] > ends[-1]]
    # A step that the time limit cuts short is not timed.
    cut = min((event[1] for event in select_events(later, "forward", "backward")), default=math.inf)
    last = _find_last_exchange([item for item in transfers if item.issued < cut], exchanges, first[1], ends[-1])
    updates = [event[1] for event in select_events(later, "update", "reduced") if event[1] < cut]
    end = max([ends[-1], *updates, *(item.end for item in last)])

    start = _find_round_start(transfers, exchanges[-1], last, first[1]) if exchanges else first[1]
    omits_first = first is marks[0]
    if starts and not (omits_first or keep_first):
        omits_first = not _sends_less(
            count_sent(events, first[1], ends[0]), count_sent(events, ends[0], end), len(starts)
        )
    if not omits_first:
        starts.insert(0, start)
    elif starts:
        first = marks[0]
        starts[0] = ends[0]
    else:
        return None
    charged = max(event[2] for event in select_events(events, "backward", "update") if event[1] <= end)
    return TimedSteps(host, events, tuple(starts), ends[-1], end, (charged - first[2]) / len(starts), omits_first)
