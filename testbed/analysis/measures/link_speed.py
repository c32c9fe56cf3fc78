"""How fast links have to be, so that workers compute for a given share of their time.

It is answered from runs that end after a few rounds, on links of several speeds. In each run the share is taken over
whole rounds, of which the first half are left out: connections open up in them, and what overlaps has not begun.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import NamedTuple

import numpy as np
import pandas as pd

from testbed.analysis.measures.bootstrap import interval
from testbed.analysis.measures.curves import RUN
from testbed.analysis.measures.network_bytes import crossing
from testbed.record.results import Results
from testbed.spec.run import RunSpec

SHARES = (0.5, 0.8, 0.9, 0.95, 0.99)
"""of the time computing, for which speeds are given."""
Values = Mapping[str, str]
"""The value on each axis of a matrix: {"rate": "5 Mbit/s"}."""


class Pace(NamedTuple):
    """What a worker does in a round, in the mean over workers and rounds; or the median of that over seeds."""

    computing: float
    """seconds."""
    blocked: float
    """seconds in which it does not compute."""
    sent: float
    """bytes that it sends or receives, whichever are more."""

    @property
    def share(self) -> float:
        """The share of the time in which it computes."""
        return self.computing / (self.computing + self.blocked)


@dataclass(frozen=True)
class Point:
    """An algorithm on links of one speed."""

    rate: float
    """bit/s of the slowest link."""
    paces: Mapping[Hashable, Pace]
    """the pace for each seed."""

    @property
    def pace(self) -> Pace:
        """The median pace over seeds."""
        return Pace(*np.median(list(self.paces.values()), axis=0).tolist())

    @property
    def shares(self) -> tuple[float, float]:
        """The interval over seeds of the share of time computing."""
        return interval([pace.share for pace in self.paces.values()])


@dataclass(frozen=True)
class SpeedCurve:
    """An algorithm over the speed of links, where all else is equal."""

    algorithm: str
    where: Values
    """the values on all axes of the matrix but that of the speed."""
    points: tuple[Point, ...]
    """slowest links first."""

    def needed(self, share: float) -> float:
        """Return the speed from which on workers compute for that share of their time, in bit/s.

        Infinite if they do not even on the fastest links, 0 if they do on the slowest ones. Between two speeds it is
        interpolated as in `share_at`.
        """
        allowed = (1 - share) / share
        blocked = [one.pace.blocked / one.pace.computing for one in self.points]
        too_slow = [number for number, ratio in enumerate(blocked) if ratio > allowed]
        if not too_slow:
            return 0.0
        last = too_slow[-1]
        if last == len(blocked) - 1:
            return math.inf
        slower, faster = (1 / one.rate for one in self.points[last : last + 2])
        part = (blocked[last] - allowed) / (blocked[last] - blocked[last + 1])
        return 1 / (slower + part * (faster - slower))

    def needed_between(self, share: float) -> tuple[float, float]:
        """Return the interval over seeds of that speed, from the seeds that have run at every speed."""
        seeds = [seed for seed in self.points[0].paces if all(seed in one.paces for one in self.points)]
        return interval([self._of_seed(seed).needed(share) for seed in seeds]) if seeds else (0.0, math.inf)

    def _of_seed(self, seed: Hashable) -> SpeedCurve:
        return replace(self, points=tuple(Point(one.rate, {seed: one.paces[seed]}) for one in self.points))

    def share_at(self, rate: float) -> float:
        """Return the share of time computing on links of a speed between the slowest and the fastest.

        Between two of them, the seconds in which a worker is blocked are taken to be linear in the time that a byte
        needs, which is exact where they consist of bytes / speed and delays.
        """
        seconds_per_bit = [1 / one.rate for one in reversed(self.points)]
        blocked = [one.pace.blocked / one.pace.computing for one in reversed(self.points)]
        return 1 / (1 + float(np.interp(1 / rate, seconds_per_bit, blocked)))

    def by_formula(self, share: float) -> float:
        """Return the speed that bytes / speed alone would ask for, without delay and loss, in bit/s."""
        pace = self.points[-1].pace
        return 8 * pace.sent / pace.computing * share / (1 - share)

    def share_by_formula(self, rate: float) -> float:
        """Return the share of time computing on links of that speed, if only bytes / speed counted."""
        pace = self.points[-1].pace
        return pace.computing / (pace.computing + 8 * pace.sent / rate)


def speed_curves(parts: Sequence[tuple[Values, Results]]) -> tuple[SpeedCurve, ...]:
    """Return a curve for each algorithm and each combination of the other axes; none if no axis is that of a speed, or
    if runs do not end after a number of rounds.
    """
    rates = [_slowest_link(results) for _, results in parts]
    axis = _speed_axis([values for values, _ in parts], rates)
    if not axis:
        return ()
    found: dict[tuple[str, tuple[tuple[str, str], ...]], list[Point]] = {}
    for (values, results), rate in zip(parts, rates, strict=True):
        where = tuple((name, value) for name, value in values.items() if name != axis)
        for label, paces in _paces(results).items():
            found.setdefault((label, where), []).append(Point(rate, paces))
    return tuple(
        SpeedCurve(label, dict(where), tuple(sorted(points, key=lambda point: point.rate)))
        for (label, where), points in found.items()
    )


def _slowest_link(results: Results) -> float:
    """Return the rate of the slowest link, as the file has it; 0 if runs go on for a time and not for some rounds."""
    run: RunSpec = next(iter(results.specs.values()))
    if run.last_round is None:
        return 0.0
    channels = [channel for link in run.network.links for channel in (link.forward, link.backward)]
    rates = [channel.rate for channel in channels or [site.lan for site in run.network.sites] if channel.rate]
    return min(rates, default=0.0) / run.workload.scale


def _speed_axis(values: Sequence[Values], rates: Sequence[float]) -> str:
    """Return the axis along which links become faster while all others stay; empty if there is none."""
    if not all(rates):
        return ""
    for axis in values[0]:

        def others(place: int, axis: str = axis) -> tuple[str, ...]:
            return tuple(value for name, value in values[place].items() if name != axis)

        places = sorted(range(len(values)), key=others)
        groups = [[rates[place] for place in group] for _, group in groupby(places, others)]
        if all(len(set(group)) == len(group) for group in groups) and any(len(group) > 1 for group in groups):
            return axis
    return ""


def _paces(results: Results) -> dict[str, dict[Hashable, Pace]]:
    """Return each algorithm's pace in every seed; runs without a whole round have none.

    Where a run has ended before everybody had begun the last round, those that had not do not count: they would bring
    in an earlier round, in which overlapping may not have begun. Workers that are more than a round apart go on
    independently of each other, and all count.
    """
    computing = results.spans[results.spans["phase"] == "compute"]
    sent = crossing(results)
    of_run = dict(iter(sent.groupby(RUN)))
    found: dict[str, dict[Hashable, Pace]] = {}
    for (label, seed), spans in computing.groupby(RUN, sort=False):
        messages = of_run.get((label, seed), sent.iloc[:0])
        workers = dict(iter(spans.groupby("node")))
        least, most = min(map(len, workers.values())), max(map(len, workers.values()))
        enough = most if most - least <= 1 else 2
        if most > 1:
            whole = [_pace(str(name), mine, messages) for name, mine in workers.items() if len(mine) >= enough]
            found.setdefault(str(label), {})[seed] = Pace(*np.mean(whole, axis=0).tolist())
    return found


def _pace(worker: str, spans: pd.DataFrame, messages: pd.DataFrame) -> Pace:
    """Return what a worker does from one start of computing to the next, in the second half of its rounds."""
    spans = spans.sort_values("start")
    starts = spans["start"].to_numpy(float)
    rounds = len(starts) - 1
    first = rounds // 2
    begin, end, count = starts[first], starts[-1], rounds - first
    computing = float((spans["end"] - spans["start"]).iloc[first:-1].sum())
    within = messages[(messages["sent"] >= begin) & (messages["sent"] < end)]
    sent = max(float(within["bytes"][within[side] == worker].sum()) for side in ("source", "target"))
    return Pace(computing / count, (end - begin - computing) / count, sent / count)


def speed_frame(curves: Sequence[SpeedCurve]) -> pd.DataFrame:
    """Return a row for each algorithm, combination and speed.

    `rate` is in bit/s, `computing` and `blocked` are seconds of a round, `sent` bytes in it. `share` is that of the
    time computing, with its interval over seeds, and `by_formula` what bytes / rate alone would leave.
    """
    return pd.DataFrame(
        {"algorithm": curve.algorithm, **curve.where, "rate": point.rate, **point.pace._asdict(),
         "share": point.pace.share, **dict(zip(("low", "high"), point.shares, strict=True)),
         "by_formula": curve.share_by_formula(point.rate)}
        for curve in curves
        for point in curve.points
    )  # fmt: skip
