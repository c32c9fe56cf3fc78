"""The answer of a drawn experiment, restated with plain loops and without the testbed's analysis.

Scores are accuracies here, so that higher is always better.
"""

import math
from decimal import ROUND_DOWN, Context, Decimal
from functools import cached_property
from statistics import fmean, median

from tests.support import reference_statistics as statistics
from tests.support.drawn_results import CONTROL, REFERENCE, TARGET, Curve, DrawnExperiment
from tests.support.result_factory import HORIZON

EPSILON = 1e-9


def find_time(curve: Curve, target: float, sustain: int) -> float:
    """Return the time of the first of `sustain` consecutive evaluations that meet the target."""
    for start in range(len(curve) - sustain + 1):
        if all(score >= target for _, score in curve[start : start + sustain]):
            return curve[start][0]
    return math.inf


def find_earliest(curve: Curve, target: float, end: float) -> float:
    """Return the earliest time to target that a run could have had if it had continued after `end`."""
    for time, score in reversed(curve):
        if score < target:
            break
        end = time
    return end


def round_down(time: float) -> float:
    """Round a time below 1,000 s down to three digits."""
    return float(Context(3, ROUND_DOWN).plus(Decimal(str(time))))


class Entry:
    """The numbers of one entry of `algorithms`."""

    def __init__(self, label: str, experiment: DrawnExperiment) -> None:
        self.label = label
        self.runs = runs = experiment.runs[label]
        target = TARGET if experiment.has_target else math.inf
        self.times = {seed: find_time(run.curve, target, experiment.sustain) for seed, run in runs.items()}
        self.time, self.low, self.high = statistics.estimate_median(list(self.times.values()))
        self.num_reached = sum(map(math.isfinite, self.times.values()))

        ends = {seed: run.curve[-1][0] for seed, run in runs.items()}
        missed = {seed: end for seed, end in ends.items() if math.isinf(self.times[seed])}
        self.limit = max(ends.values())
        self.is_stopped = any(end < HORIZON for end in missed.values())
        self.censored = {seed: find_earliest(runs[seed].curve, target, end) for seed, end in missed.items()}
        self.censored_at = min([HORIZON, *missed.values()]) - (experiment.sustain - 1) * experiment.interval
        self.earliest = statistics.estimate_median(list((self.times | self.censored).values()))
        self.bound = self.time if math.isfinite(self.time) else round_down(self.earliest[0])

        self.diverged = [seed for seed, run in runs.items() if run.has_diverged]
        self.finals = {seed: run.curve[-1][1] for seed, run in runs.items()}
        if experiment.is_loss:  # the loss of a diverged model is not finite, but its accuracy is
            self.finals |= dict.fromkeys(self.diverged, -math.inf)
        self.final = fmean(self.finals.values())

        own_target = target + experiment.own_gap
        self.own_time = median(find_time(run.curve, own_target, experiment.sustain) for run in runs.values())

    def __repr__(self) -> str:
        return self.label

    def was_stopped_before(self, time: float) -> bool:
        """Return whether only a limit may have kept its median from being shorter than `time`."""
        return self.is_stopped and self.earliest[0] < time < self.time


class Answer:
    """The ranking and the verdict of an experiment, without the entries in `omitted`."""

    def __init__(self, experiment: DrawnExperiment, omitted: tuple[str, ...] = ()) -> None:
        self.experiment = experiment
        self.interval = experiment.interval
        self.margin = experiment.rule.margin if experiment.rule else 0.1
        self.entries = {label: Entry(label, experiment) for label in experiment.runs if label not in omitted}
        self.control = self.entries.get(CONTROL)
        self.order = sorted(self.entries.values(), key=self._get_rank)
        self.ranked = [entry for entry in self.order if entry.label not in (CONTROL, REFERENCE)]
        self.contenders = self.ranked
        if not experiment.has_target:
            self.contenders = [entry for entry in self.ranked if not entry.diverged] or self.ranked
        self.first = self.ranked[0]
        self.num_rivals = len(experiment.runs.keys() - {CONTROL, REFERENCE}) + experiment.has_pending

    def _get_rank(self, entry: Entry) -> tuple:
        comes_last = bool(entry.diverged) and not self.experiment.has_target
        return entry.label in (CONTROL, REFERENCE), comes_last, entry.time, -entry.final, entry.label

    def bound_speedup(self, fast: Entry, slow: Entry, resolution: float) -> float:
        arguments = slow.times, fast.times, slow.censored_at, resolution
        if self.experiment.rule:
            return statistics.bound_ratio_sequentially(*arguments, self.num_rivals)
        return statistics.bound_ratio(*arguments)

    def estimate_speedup(self, fast: Entry, slow: Entry, resolution: float) -> tuple[float, float] | None:
        """Return the interval of a speedup, or None if there is none."""
        if not self.experiment.rule and min(len(fast.times), len(slow.times)) < 2:
            return None
        if fast is slow:
            return 1.0, 1.0
        low = self.bound_speedup(fast, slow, resolution)
        inverse = self.bound_speedup(slow, fast, resolution)
        high = 1 / inverse if inverse else math.inf
        if not self.experiment.rule:
            return low, max(low, high)
        factor = 1.0 if slow.time == fast.time else slow.time / fast.time
        return min(low, factor), max(high, factor)

    def is_faster(self, fast: Entry, slow: Entry, resolution: float) -> bool:
        """Return whether a speedup exceeds both its sampling error and the evaluation interval."""
        if slow.bound < fast.time or not slow.time - fast.time > resolution:
            return False
        interval = self.estimate_speedup(fast, slow, resolution)
        return interval[0] > 1 + EPSILON if interval else fast.high < slow.low

    def beats(self, entry: Entry, other: Entry) -> bool:
        """Return whether the test of a lead is passed."""
        if self.experiment.has_target:
            return self.is_faster(entry, other, self.interval)
        lead, margin = statistics.estimate_difference(entry.finals, other.finals)
        return have_three_seeds(entry, other) and lead - margin > EPSILON

    def is_ahead(self, entry: Entry, other: Entry) -> bool:
        """Return whether a lead is significant, or the ranges do not overlap."""
        if self.experiment.has_target:
            if math.inf in (entry.time, other.time):
                return entry.time < other.time
            are_apart = other.low - entry.high >= self.interval and other.time - entry.time > self.interval
        elif bool(entry.diverged) != bool(other.diverged):
            return not entry.diverged
        else:
            are_apart = min(entry.finals.values()) > max(other.finals.values())
        return are_apart or self.beats(entry, other)

    def is_within_margin(self, entry: Entry, other: Entry) -> bool:
        """Return whether `seeds: auto` has shown a tie. Its margin is at least one evaluation interval."""
        if math.isinf(other.time):
            return False
        limit = 1 + max(self.margin, self.interval / entry.time)
        bounds = self.bound_speedup(entry, other, 0.0), self.bound_speedup(other, entry, 0.0)
        return min(bounds) * limit >= 1 - EPSILON

    def is_coarse(self, entry: Entry) -> bool:
        return self.interval > self.margin * entry.time + EPSILON

    def are_close(self, entry: Entry, other: Entry) -> bool:
        """Return whether two times are shown to differ by no more than the margin."""
        if self.experiment.rule:
            return self.is_within_margin(entry, other) and not self.is_coarse(entry)
        if not have_three_seeds(entry, other):
            return False
        low, high = self.estimate_speedup(entry, other, self.interval)
        return max(1 / low if low else math.inf, high) <= 1 + self.margin + EPSILON

    def needs_evaluations(self, entry: Entry, other: Entry) -> bool:
        """Return whether only a shorter evaluation interval can separate two times."""
        if math.isinf(other.time) or not self.is_coarse(entry):
            return False
        if self.experiment.rule and self.is_within_margin(entry, other):
            return True
        if other.time - entry.time > self.interval or self.are_close(entry, other):
            return False
        pairs = [(entry.times[seed], other.times[seed]) for seed in entry.times.keys() & other.times.keys()]
        always_agree = all(time == later or abs(time - later) <= self.interval for time, later in pairs)
        return always_agree or other.time < 2 * self.interval or self.is_faster(entry, other, 0.0)

    def find_original(self, entry: Entry) -> str:
        """Return the better-ranked algorithm that has the same runs, if any."""
        if entry not in self.ranked or (self.experiment.has_target and not entry.num_reached):
            return ""
        earlier = self.ranked[: self.ranked.index(entry)]
        return next((other.label for other in earlier if other.runs == entry.runs), "")

    @cached_property
    def leaders(self) -> list[Entry]:
        if self.experiment.has_target and math.isinf(self.first.time):
            return []
        return [self.first, *(other for other in self.contenders[1:] if not self.beats(self.first, other))]

    @cached_property
    def stopped(self) -> list[Entry]:
        return [entry for entry in self.ranked if entry.was_stopped_before(self.first.time)]

    @cached_property
    def control_wins(self) -> bool:
        control = self.control
        if control is None:
            return False
        if not self.experiment.has_target:
            return not control.diverged and (bool(self.first.diverged) or control.final >= self.first.final)
        is_open = any(entry.was_stopped_before(control.time) for entry in self.ranked)
        return math.isfinite(control.time) and control.time <= self.first.time and not is_open

    @cached_property
    def winners(self) -> list[Entry]:
        if self.control_wins or self.stopped or not self.leaders:
            return []
        if self.experiment.rule:
            is_tie = all(self.is_within_margin(self.first, other) for other in self.leaders[1:])
            return self.leaders if is_tie else [self.first]
        behind = [rank for rank, other in enumerate(self.ranked) if self.is_ahead(self.first, other)]
        return self.ranked[: min(behind, default=None)]

    @cached_property
    def verdict(self) -> str:
        if self.control_wins:
            needs_average = self.control.own_time > self.control.time
            if not self.experiment.has_target:
                needs_average = self.control.final - self.experiment.own_gap < self.first.final - EPSILON
            return "one final average suffices" if needs_average else "no communication needed"
        if self.stopped:
            return "undecided"
        if len(self.winners) != 1:
            return "tie" if self.winners else "target missed"
        if self.experiment.has_pending:
            return "uncertain lead"
        if len(self.contenders) == 1:
            return "no rival"
        is_certain = self.leaders == [self.first] and have_three_seeds(*self.contenders)
        return "significant lead" if is_certain else "uncertain lead"

    def judge_pair(self, other: Entry) -> str:
        """Return the verdict on the best algorithm and one other."""
        if not self.winners or other in self.winners:
            return self.verdict
        if other in self.leaders or not have_three_seeds(self.first, other):
            return "uncertain lead"
        return "significant lead" if other in self.contenders else "no rival"

    @cached_property
    def is_shown_tie(self) -> bool:
        first, others = self.first, self.winners[1:]
        if self.experiment.has_target:
            return bool(others) and all(other.times == first.times or self.are_close(first, other) for other in others)
        are_equal = all(other.finals == first.finals for other in others)
        return bool(others) and are_equal and math.isfinite(first.final)

    @cached_property
    def unresolved(self) -> list[Entry]:
        if not self.experiment.has_target:
            return []
        first, rivals = self.first, []
        if self.control_wins and self.is_coarse(self.control):
            first, rivals = self.control, self.ranked
        elif self.verdict in ("tie", "uncertain lead"):
            rivals = self.winners[1:] or self.leaders[1:]
        distinct = [other for other in rivals if self.find_original(other) != first.label]
        rivals = [other for other in distinct if self.needs_evaluations(first, other)]
        return [first, *rivals] if rivals else []

    @cached_property
    def is_settled(self) -> bool:
        if copies := tuple(entry.label for entry in self.ranked if self.find_original(entry)):
            return Answer(self.experiment, copies).is_settled
        if self.verdict != "tie":
            return self.verdict != "uncertain lead"
        if not self.experiment.has_target:
            return self.is_shown_tie and have_three_seeds(*self.winners)
        return bool(self.experiment.rule) or all(self.are_close(self.first, other) for other in self.winners[1:])

    @cached_property
    def baseline(self) -> Entry | None:
        """The slowest algorithm, unless it ended before another reached the target."""
        if not self.experiment.has_target:
            return None
        latest = max((entry.time for entry in self.ranked if math.isfinite(entry.time)), default=0.0)
        candidates = [entry for entry in reversed(self.ranked) if entry.bound >= latest]
        return max(candidates, key=lambda entry: (entry.bound, entry.time))

    def choose_seed_counts(self, limits: dict[str, int]) -> dict[str, int]:
        """Give each undecided pair with the leader a quarter more seeds than it has in common, and at least one."""
        counts: dict[str, int] = {}
        for other in self.leaders[1:]:
            if self.is_within_margin(self.first, other):
                continue
            common = min(len(self.first.times), len(other.times))
            allowed = [limits[entry.label] for entry in (self.first, other) if entry.label in limits]
            wanted = min(common + max(1, common // 4), self.experiment.rule.max_seeds, *allowed)
            for entry in (self.first, other):
                if wanted > len(entry.times):
                    counts[entry.label] = max(wanted, counts.get(entry.label, 0))
        return counts


def have_three_seeds(*entries: Entry) -> bool:
    return all(len(entry.times) >= 3 for entry in entries)
