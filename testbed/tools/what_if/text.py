"""Sentences and table cells for the findings of `testbed what-if`."""

import math

from testbed.analysis.quantities import format_time
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.outcomes import format_speedup
from testbed.tools.what_if.findings import MIN_SPEEDUP, AlgorithmGains, Findings, Gain, Group

THROUGHPUT = "samples per second"
HEADINGS: dict[Group, str] = {"free": "Free", "paid": "Paid", "diagnosis": "Diagnosis only"}
"""The groups of changes, in the order in which they are shown."""
PASTE_HINT = 'To apply a change, paste its line into the experiment file, in place of any other "relax" key:'


def describe_gains(algorithm: AlgorithmGains) -> str:
    """State the best free change for an algorithm, then the best paid one, and then what latency costs."""
    free, paid, latency = (_find_helpful(algorithm, group) for group in HEADINGS)
    sentences = []
    if free:
        sentences.append(f"{_describe_best(algorithm, free)}, and is free.")
        if paid:
            sentences.append(f"The best paid change, {paid.change}, gives {format_speedup(paid.speedup)}.")
    elif paid:
        sentences += ["No free change was shown to help.", f"{_describe_best(algorithm, paid)}."]
    else:
        sentences.append(_explain_no_gain(algorithm))
    if latency:
        effect = f"{latency.change} would give {format_speedup(latency.speedup)}"
        sentences.append(f"Distance limits it, but cannot be changed: {effect}.")
    for gain in algorithm.gains:
        if gain.time is None and gain.group != "diagnosis" and gain.throughput:
            if gain.throughput.factor >= MIN_SPEEDUP:
                sentences.append(f"In {THROUGHPUT} only, {gain.change} gives {format_speedup(gain.throughput)}.")
            break
    return " ".join(sentences)


def list_lines_to_paste(findings: Findings) -> list[str]:
    """Return the `relax` line of each change that helps, below comments on what it is and what real hosts need."""
    helpful: dict[str, Gain] = {}
    for group in ("free", "paid"):
        for algorithm in findings.algorithms:
            helpful |= {gain.relax: gain for gain in algorithm.gains if gain.helps and gain.group == group}
    lines = []
    for gain in helpful.values():
        lines += ["", f"# {capitalise(gain.change)}"]
        lines += [f"#   on real hosts: {text}" for text in gain.requirements]
        lines.append(f"relax: {gain.relax}")
    return lines[1:]


def _find_helpful(algorithm: AlgorithmGains, group: Group) -> Gain | None:
    return next((gain for gain in algorithm.select(group) if gain.helps), None)


def _explain_no_gain(algorithm: AlgorithmGains) -> str:
    if math.isinf(algorithm.time):
        return f"{algorithm.name} misses the target, and no change that can be made was shown to reach it."
    if algorithm.time == 0:
        return f"{algorithm.name} meets the target before it trains, so choose a harder horizon.target."
    effect = f"{algorithm.name} {MIN_SPEEDUP}x as fast in {algorithm.measure}"
    return f"No single change that can be made was shown to make {effect}."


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
