"""Sentences and table cells for the findings of `testbed what-if`."""

from __future__ import annotations

import math

from testbed.analysis.quantities import format_time
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.outcomes import format_speedup
from testbed.tools.what_if.findings import MIN_SPEEDUP, AlgorithmGains, Findings, Gain

THROUGHPUT = "samples per second"


def describe_gains(algorithm: AlgorithmGains) -> str:
    """State the best change for an algorithm and its rivals, and what each figure measures."""
    confirmed = [gain for gain in algorithm.gains if gain.speedup]
    screened = [gain for gain in algorithm.gains if gain.throughput and not gain.speedup]
    best = algorithm.best
    if best:
        text = _describe_best(algorithm, best)
    elif math.isinf(algorithm.time):
        text = f"{algorithm.name} misses the target, and no change was shown to reach it"
    elif algorithm.time == 0:
        text = f"{algorithm.name} meets the target before it trains, so choose a harder horizon.target"
    else:
        text = f"No single change was shown to make {algorithm.name} {MIN_SPEEDUP}x as fast in {algorithm.measure}"
    for gain in confirmed[:2]:
        if gain is not best:
            text += f"; {gain.change}, {format_speedup(gain.speedup)}"
    text += "."
    if screened:
        text += f" In {THROUGHPUT} only, {screened[0].change} gives {format_speedup(screened[0].throughput)}."
    return text


def _describe_best(algorithm: AlgorithmGains, gain: Gain) -> str:
    before = "a miss" if math.isinf(algorithm.time) else format_time(algorithm.time)
    effect = f"makes {algorithm.name} {format_speedup(gain.speedup)} as fast in {algorithm.measure}"
    details = f"from {before} to {format_time(gain.time or 0.0)}"
    if gain.speedup and gain.speedup.interval and gain.speedup.interval[0] <= 1:
        details += ", not significant"
    return f"{capitalise(gain.change)} {effect} ({details})"


def format_confirmation(gain: Gain) -> str:
    """Format the speedup in time to target, or return an empty string if it was not measured."""
    if gain.time is None:
        return ""
    return format_speedup(gain.speedup) if gain.speedup else "target missed"


def describe_method(findings: Findings) -> str:
    """State how the two kinds of figure were measured."""
    if len(findings.seeds) > 1:
        text = f"Times are medians of {len(findings.seeds)} paired seeds on the {findings.engine} engine"
        text += ", with the 95% confidence interval of their ratio."
    else:
        text = f"Times are from one seed on the {findings.engine} engine, so their spread is unknown."
    if any(gain.throughput for algorithm in findings.algorithms for gain in algorithm.gains):
        text += f" {capitalise(THROUGHPUT)} come from one short run, and need not mean faster learning."
    return text


def list_remarks(findings: Findings) -> list[str]:
    """Return the warnings, the method and the notes, as sentences."""
    warnings = [f"Warning: {text}." for text in findings.warnings]
    return [*warnings, describe_method(findings), *(f"{text}." for text in findings.notes)]
