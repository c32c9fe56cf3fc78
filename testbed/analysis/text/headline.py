"""The comparison in words: the sentence that answers the experiment's question, and its pieces."""

from __future__ import annotations

import math
from dataclasses import replace

from testbed.analysis.measures.speedup import Speedup, faster, thriftier
from testbed.analysis.measures.summary import AlgorithmSummary, Spread, Summary
from testbed.analysis.measures.sweep import clearly_faster
from testbed.spec.metric import Metric

NOTHING = "-"
CANNOT_RANK = "this task cannot rank communication methods; use a harder target or non-IID data"


def seconds(time: float, horizon: float) -> str:
    """Format seconds, with one decimal below 1000; an infinite time is "> horizon"."""
    if math.isinf(time):
        return f"> {horizon:g} s"
    return f"{time:.0f} s" if time >= 1000 else f"{time:.1f} s"


def three_digits(value: float) -> str:
    """Format a number with three digits, or with all before the point: "0.448", "12.3", "1,234"."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def megabytes(size: float | None) -> str:
    """Format a number of bytes as megabytes, without the unit: "1,234.5", "0.037"."""
    if size is None:
        return NOTHING
    if 0 < size < 1000:
        return "< 0.001"
    return f"{size / 1e6:,.1f}" if size >= 1e6 or size == 0 else f"{size / 1e6:.2g}"


def unit_of_bytes(most: float) -> tuple[float, str]:
    """Return the unit for an axis that ends at so many bytes, on which its numbers stay short."""
    return (1e9, "GB") if most >= 1e10 else (1e6, "MB")


def kilojoules(energy: float) -> str:
    """Format joules as kilojoules, without the unit: "1,234", "12.3", "0.052"."""
    if 0 < energy < 1:
        return "< 0.001"
    return f"{energy / 1e3:,.0f}" if energy >= 1e5 else f"{energy / 1e3:.3g}"


def joules(energy: float) -> str:
    """Format joules with a unit: "52.3 J", "1.23 kJ", "90 MJ"; an infinite energy is "-"."""
    if math.isinf(energy):
        return NOTHING
    size, unit = energy_unit(energy)
    return f"{energy / size:.3g} {unit}"


def energy_unit(energy: float) -> tuple[float, str]:
    """Return the largest unit in which `energy` is at least 1: its size in joules, and its name."""
    return next((size, unit) for size, unit in ((1e6, "MJ"), (1e3, "kJ"), (1.0, "J")) if energy >= size or size == 1.0)


def time_in_words(result: AlgorithmSummary) -> str:
    """Median and range: "23.4 s (22.9 to 24.1)", "> 120 s", "40.2 s (22.9 to > 120; 2 of 3 seeds)"."""
    notes = time_notes(result)
    return seconds(result.time.middle, result.limit) + (f" ({'; '.join(notes)})" if notes else "")


def time_notes(result: AlgorithmSummary) -> list[str]:
    """Return the range over seeds, and how many of them reached the target where not all did."""
    notes = []
    if result.seeds > 1 and result.reached:
        low, high = (seconds(end, result.limit).removesuffix(" s") for end in (result.time.low, result.time.high))
        notes.append(f"{low} to {high}")
    if 0 < result.reached < result.seeds:
        notes.append(f"{result.reached} of {result.seeds} seeds")
    return notes


def score_in_words(metric: Metric, final: Spread | None, seeds: int) -> str:
    """Mean and range: "81.2 % (80.9 to 81.6)", without the range for a single seed."""
    if final is None:
        return NOTHING
    notes = score_notes(metric, final, seeds)
    return metric.shown(final.middle, 1) + (f" ({notes[0]})" if notes else "")


def score_notes(metric: Metric, final: Spread, seeds: int) -> list[str]:
    """The range over seeds, where there are several."""
    low, high = (metric.shown(end, 1).removesuffix(" %") for end in (final.low, final.high))
    return [f"{low} to {high}"] if seeds > 1 else []


def answer(summary: Summary) -> str:
    """Say in one sentence which algorithm reaches the target first, when, by how much, and how sure that is.

    Further ones say which takes the least energy, if that is known, and name algorithms that never delivered a model.
    """
    undelivered = f"{summary.undelivered}." if summary.undelivered else ""
    ranked = replace(summary, algorithms=summary.ranked)
    only_controls = summary.algorithms and not summary.ranked
    ranking = "Only the control has finished runs, and it is not ranked." if only_controls else _ranking(ranked)
    return " ".join(filter(None, (ranking, least_energy(ranked), control_warning(summary), undelivered)))


def control_warning(summary: Summary) -> str:
    """Return the warning that a control reached the target; empty if none did."""
    for result in summary.algorithms:
        if result.control and result.reached:
            when = seconds(result.time.middle, result.limit)
            when = when if result.reached == result.seeds else f"{result.reached} of {result.seeds} seeds"
            return (
                f"The control ({result.algorithm}) reaches {summary.goal} in {when} without communicating, "
                f"so {CANNOT_RANK}."
            )
    return ""


def _ranking(summary: Summary) -> str:
    lost = f"; {len(summary.lost)} of {summary.runs} runs failed or are missing" if summary.lost else ""
    if not summary.algorithms:
        return f"No run of {summary.experiment} is done{lost}."
    first = summary.algorithms[0]
    if math.isinf(first.time.middle):
        return _none_reached(summary) + lost + "."
    goal, when = summary.goal, time_in_words(first)
    if len(summary.algorithms) == 1:
        return f"{first.algorithm} reaches {goal} in {when}{_certainty(summary)}{lost}."
    equal = [one.algorithm for one in summary.algorithms if one.time.middle == first.time.middle]
    if len(equal) > 1:
        return f"{_listed(equal)} reach {goal} first, at the same time: {when}{_certainty(summary)}{lost}."
    return f"{first.algorithm} reaches {goal} first: {when}, {_lead(summary)}{_certainty(summary)}{lost}."


def _none_reached(summary: Summary) -> str:
    """The sentence for when no algorithm's median time lies within the horizon."""
    latest = max(one.limit for one in summary.algorithms)
    goal, limit = summary.goal, f"{min(latest, summary.horizon):g} s"
    partly = [one for one in summary.algorithms if one.reached]
    if partly:
        counts = _listed([f"{one.algorithm} in {one.reached} of {one.seeds} seeds" for one in partly])
        return f"No algorithm reaches {goal} within {limit} in most seeds, only {counts}"
    shown = [one for one in summary.algorithms if one.final is not None]
    if not shown and summary.finished:
        ends = [f"{label} after {seconds(time, summary.horizon)}" for label, time in summary.finished.items()]
        return f"No program has reported a metric. They ended in this order: {', '.join(ends)}"
    if not shown:
        return f"No algorithm has an evaluated model within {limit}"
    if len(summary.algorithms) == 1:
        final = score_in_words(summary.metric, shown[0].final, shown[0].seeds)
        return f"{shown[0].algorithm} does not reach {goal} within {limit}; it ends at {final}"
    best = shown[0]  # they are ranked
    final = score_in_words(summary.metric, best.final, best.seeds)
    return f"No algorithm reaches {goal} within {limit}; {best.algorithm} comes closest with {final}"


def _lead(summary: Summary) -> str:
    """How far the first is ahead of the second, and of the baseline if that is a third one."""
    first, second = summary.algorithms[:2]
    named = [second] + [
        one for one in summary.algorithms[2:] if one.algorithm == summary.baseline and one.speedup is not None
    ]
    gaps = [(rival, faster(first, rival)) for rival in named]
    sentence = " and ".join(f"{factor_in_words(gap)} faster than {rival.algorithm}" for rival, gap in gaps if gap)
    if gaps[0][1] is None:
        others = f", and {sentence}" if sentence else ""
        return f"which {second.algorithm} has not reached when it ends after {second.limit:g} s{others}"
    if math.isinf(named[-1].time.middle):
        sentence += f" (not reached within {named[-1].limit:g} s)"
    return sentence


def least_energy(summary: Summary) -> str:
    """Say who takes the least energy to the target, and how much less: than the fastest, or else than the next.

    Empty where it is not known what devices use, or where no algorithm reaches the target in most seeds.
    """
    used = {one.algorithm: one.energy for one in summary.ranked if one.energy and math.isfinite(one.time.middle)}
    if not used:
        return ""
    least, *others = sorted(used, key=lambda label: used[label].to_target.middle)
    amount = joules(used[least].to_target.middle)
    if not others:
        return f"{least} takes {amount} to {summary.goal}."
    fastest = next(iter(used))
    rival = others[0] if least == fastest else fastest
    gap = thriftier(used[least], used[rival])
    doubt = ", which is not certain" if gap.interval and gap.interval[0] <= 1 else ""
    return (
        f"{least} takes the least energy to {summary.goal}: {amount}, {factor_in_words(gap)} less than {rival}{doubt}."
    )


def factor_in_words(gap: Speedup | None) -> str:
    """How many times faster: "2.31x", "2.31x [2.10, 2.42]", "more than 5.13x", "less than 0.25x"."""
    if gap is None:
        return "not known"
    if gap.interval:
        return f"{gap.factor:.2f}x{factor_range(*gap.interval)}"
    return {">": "more than ", "<": "less than "}.get(gap.bound, "") + f"{gap.factor:.2f}x"


def factor_range(low: float, high: float) -> str:
    """Format a factor's confidence interval as a suffix: " [2.10, 2.75]", " [< 1.06]", or "" if it has no end."""
    if f"{low:.2f}" == f"{high:.2f}" or not (low > 0 or math.isfinite(high)):
        return ""
    if math.isinf(high):
        return f" [> {low:.2f}]"
    return f" [{low:.2f}, {high:.2f}]" if low else f" [< {high:.2f}]"


def short_factor(gap: Speedup | None) -> str:
    """The same without its interval, for tables: "2.31x", "> 5.13x", "-"."""
    return NOTHING if gap is None else f"{gap.bound} {gap.factor:.2f}x".strip()


def _certainty(summary: Summary) -> str:
    """Caveats: a single seed, leads that are not significant, differences below the resolution."""
    doubts = []
    first = summary.algorithms[0]
    if first.seeds == 1:
        doubts.append("one seed, so the spread is unknown")
    elif single := [one.algorithm for one in summary.algorithms if one.seeds == 1]:
        doubts.append(f"one seed of {_listed(single)}, so the spread is unknown")
    behind = [one for one in summary.algorithms if one.time.middle > first.time.middle]
    rivals = [one for one in behind if not clearly_faster(first, one, resolution=0)]
    if rivals and any(one.seeds > 1 for one in (first, *rivals)):
        who = _listed([one.algorithm for one in rivals])
        doubts.append(f"the lead over {who} is not significant, so the order is not certain")
    if behind and behind[0].time.middle - first.time.middle <= summary.resolution:
        doubts.append(f"the gap is below the {summary.resolution:g} s between evaluations")
    return "; " + "; ".join(doubts) if doubts else ""


def _listed(names: list[str]) -> str:
    return names[0] if len(names) == 1 else ", ".join(names[:-1]) + " and " + names[-1]
