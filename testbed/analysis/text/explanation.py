"""Explanations of time to target: the bottleneck, throughput and worker utilisation."""

import math
from pathlib import Path

from testbed.analysis.bottleneck.bottleneck import MIN_SLOWDOWN, Bottleneck
from testbed.analysis.bottleneck.causes import UNKNOWN_CAUSES
from testbed.analysis.bottleneck.tcp_stalls import describe_tcp_stall
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.failures.outages import has_failures
from testbed.analysis.measures.peer_selection import compute_long_pull_fraction
from testbed.analysis.quantities import format_factor, format_number
from testbed.analysis.text.network import format_rate
from testbed.listing import format_count, list_names
from testbed.record.results import Results
from testbed.record.run_dir import RunDir

MIN_OTHER_WAITING = 0.02
"""Fraction of the time above which waiting for other causes than the bottleneck is mentioned."""

_NAMES = {
    "compute": "compute",
    "failure": "outages",
    "compress": "compression",
    "aggregate": "aggregation",
    "encrypt": "encryption and decryption",
    "timeout": "timeouts",
    "network": "the network",
    "transfers": "communication",
    "idle": "an unknown cause",
}


def describe_bottleneck(comparison: Comparison, label: str, brief: bool = False, amounts: bool = True) -> str:
    """Name an algorithm's bottleneck in a sentence or, if `brief`, a phrase. Return "" if it has none.

    Without `amounts`, a phrase omits the bandwidth, the round trip or the loss rate.
    """
    return comparison.guard.call("the explanation", _describe_bottleneck, comparison, label, brief, amounts) or ""


def _describe_bottleneck(comparison: Comparison, label: str, brief: bool, amounts: bool) -> str:
    if (item := comparison.bottlenecks.get(label)) is None:
        return ""
    if item.cause == "failure":
        hosts = [host for host, _ in item.downtimes]
        phrase = f"the outage of {hosts[0]}" if len(hosts) == 1 else f"outages of {list_names(hosts)}"
        if brief:
            return phrase if len(hosts) == 1 else "outages"
        return f"{comparison.display_names.get(label, label)} loses {item.fraction:.0%} of its time to {phrase}."
    text = _describe_limit(comparison, label, item, brief, amounts)
    if label in comparison.tcp_stalls:
        text = _add_stall(comparison, label, text, brief)
    if brief or not item.downtimes:
        return text
    (host, fraction), *others = item.downtimes
    if others:
        return f"{text} Also, {len(item.downtimes)} hosts are down for up to {fraction:.0%} of the time."
    return f"{text} Also, {host} is down for {fraction:.0%} of the time."


def _add_stall(comparison: Comparison, label: str, limit: str, brief: bool) -> str:
    """Put an algorithm's worst stall before the description of its other limit."""
    stalls = comparison.tcp_stalls[label]
    if not brief:
        return f"{describe_tcp_stall(comparison.display_names[label], stalls[0])}. Including that time, {limit}"
    if len(stalls) == comparison.ranking[label].num_seeds:
        return f"stalled TCP and {limit}"
    return f"stalled TCP ({format_count(len(stalls), 'seed')}) and {limit}"


def _describe_limit(comparison: Comparison, label: str, item: Bottleneck, brief: bool, amounts: bool) -> str:
    name = comparison.display_names.get(label, label)
    results = comparison.results
    if item.candidates:
        return _describe_candidates(results, name, item, brief, amounts)
    if item.pace:
        phrase, cause = _name_cause(results, item.pace, amounts)
        text = f"{name} keeps computing, but its rounds wait for {cause}."
        if item.cause == "overlap":
            phrase = f"compute or {phrase}"
            text += " The records cannot tell whether faster rounds or faster steps help more"
            text += _recommend_what_if(results, "can")
        return phrase if brief else text
    if item.cause == "compute":
        is_sampled = results.specs_by_label[label].algorithm.hyper.get("fraction", 1) != 1
        reason = ": its sampled workers rarely wait" if is_sampled else ": its workers rarely wait"
        if (1 - item.fraction) * MIN_SLOWDOWN <= 1:
            reason = f", although it waits {item.fraction:.0%} of {_name_period(comparison, label)}"
        return "compute" if brief else f"{name} is limited by compute{reason}."
    if item.cause == "samples":
        bound = ">" if math.isinf(comparison.ranking[label].time.value) else ""
        factor = ("over " if bound else "") + format_factor(item.value, bound)
        reason = f"it needs {factor} {comparison.display_names[item.subject]}'s samples"
        return "sample efficiency" if brief else f"{name} is limited by sample efficiency: {reason}."

    waits = f"{name} {_describe_waiting(comparison, label, item)}"
    if item.cause in ("idle", "timeout") and has_failures(results):
        return "failures or timeouts" if brief else f"{waits} for failures or timeouts."
    phrase, cause = _name_cause(results, item, amounts)
    if brief:
        return phrase
    if item.cause == "bandwidth" and not item.is_dominant:
        long_pulls = compute_long_pull_fraction(results, label)
        if long_pulls > 0.5:  # naming one link would suggest that the policy failed to avoid it
            pulls = "every pull outlasts" if long_pulls > 0.995 else f"{long_pulls:.0%} of its pulls outlast"
            return f"{waits} for bandwidth on several links: {pulls} a step."
    is_program = any(run.algorithm.programs for key, run in results.specs.items() if key[0] == label)
    if item.cause in UNKNOWN_CAUSES:
        doubt = "such as a sleep or a timeout" if item.cause == "idle" else "but the records do not show why"
        return f"{waits} for {cause}, {doubt}{_recommend_what_if(results, 'tests each limit')}"
    if is_program and item.cause in ("latency", "message", "connection", "buffer"):
        cause += ", judging by the link counters"
    return f"{waits} for {cause}."


def _describe_candidates(results: Results, name: str, item: Bottleneck, brief: bool, amounts: bool) -> str:
    """Name two causes between which the records cannot decide."""
    first, second = item.candidates
    first_phrase, first_cause = _name_cause(results, first, amounts)
    second_phrase, second_cause = _name_cause(results, second, amounts)
    if brief:
        return f"{first_phrase} or {second_phrase}"
    text = f"{name}'s fast workers are limited by {first_cause}, and a slow one with non-IID data by {second_cause}."
    if first.cause == "failure":
        text = f"{name} is limited by {first_cause} and by {second_cause}."
    return f"{text} The records cannot tell which matters more{_recommend_what_if(results, 'can')}"


def _recommend_what_if(results: Results, predicate: str) -> str:
    """End a sentence, with what `testbed what-if` does if it applies. It needs a target in the file, not `--target`."""
    stored = RunDir(Path(results.done["path"].iloc[0])).spec.read()
    if not results.horizon.has_target or (stored and not stored.horizon.has_target):
        return "."
    return f"; testbed what-if {predicate}."


def _describe_waiting(comparison: Comparison, label: str, item: Bottleneck) -> str:
    """State how long workers wait, as the figures do, in words that "for" and the bottleneck can follow."""
    total = item.fraction
    if comparison.ranking[label].timing is None:  # a timed step has its own breakdown
        phases = comparison.worker_phases
        total = 1 - phases["compute"][phases["algorithm"] == label].mean()
    if total - item.fraction > MIN_OTHER_WAITING:
        extent = "mostly" if 2 * item.fraction > total else "partly"
        return f"waits {total:.0%} of the whole run, {extent}"
    return f"waits {item.fraction:.0%} of {_name_period(comparison, label)}"


def _name_period(comparison: Comparison, label: str) -> str:
    """Name the period that the fractions of an algorithm's bottleneck cover."""
    row = comparison.ranking[label]
    if row.timing:  # all steps are alike
        return "the time"
    return "the time (until the target)" if row.num_reached else "the whole run"


def _name_cause(results: Results, item: Bottleneck, amounts: bool = True) -> tuple[str, str]:
    """Name what workers wait for, briefly and in full."""

    def add_amount(phrase: str, amount: str) -> str:
        return f"{phrase} ({amount})" if amounts else phrase

    if item.cause == "bandwidth":
        rate = format_rate(item.value) if item.value else "down"
        link = add_amount(_format_link(results, item.subject), rate)
        if item.is_dominant:
            return link.removeprefix("the "), f"bandwidth on {link}"
        return add_amount("bandwidth", rate), f"bandwidth on several links, such as {link}"
    if item.cause == "straggler":
        if item.is_dominant:
            return f"straggler {item.subject}", f"the straggler {item.subject}"
        return "stragglers", f"stragglers, most often {item.subject}"
    if item.cause == "data":
        if item.is_dominant:
            return f"{item.subject}'s larger dataset", f"{item.subject}'s larger dataset, under local_epochs"
        return "unequal datasets", f"larger datasets such as {item.subject}'s, under local_epochs"
    if item.cause == "stage":
        phrase = f"the stage on {item.subject}" if item.is_dominant else "other stages"
        return phrase, f"{phrase} to compute"
    if item.cause == "peer":
        phrase = f"the steps of {item.subject if item.is_dominant else 'other workers'}"
        return phrase, f"{phrase}, although all are equally fast"
    if item.cause == "latency":
        round_trip = f"{format_number(1e3 * item.value)} ms round trip"
        detail = {"loss": ", with packet loss", "buffer": ", with windows limited by tcp.buffer"}.get(item.subject, "")
        return add_amount("latency", round_trip), f"latency ({round_trip}{detail})"
    if item.cause == "loss":
        phrase = add_amount("packet loss", f"{format_number(100 * item.value)}%")
        return phrase, phrase
    if item.cause == "queue":
        phrase = f"the queue of {_format_link(results, item.subject)}"
        size = f"{100 * item.value:.2g}% of the path's bandwidth-delay product"
        return phrase.removeprefix("the "), f"TCP to recover from drops at {phrase} ({size})"
    if item.cause == "buffer":
        return "socket buffers", f"socket buffers (tcp.buffer allows {item.value / 1e6:.3g} MB per round trip)"
    if item.cause == "connection":
        rate = format_rate(item.value)
        return f"{rate} per connection", f"the limit per connection (connection_bandwidth: {rate})"
    if item.cause == "host":
        return "host throughput", f"host throughput (processing.throughput: {format_rate(item.value)})"
    if item.cause == "message":
        phrase = "the cost per message"
        return phrase, f"{phrase} (processing.per_message: {format_number(1e3 * item.value)} ms)"
    return _NAMES[item.cause], _NAMES[item.cause]


def _format_link(results: Results, port: str) -> str:
    """Name a host's own link after the host, and any other after its two sites."""
    network, ends = next(iter(results.specs.values())).network, port.split(">")
    if hosts := [end for end in ends if end not in {site.name for site in network.sites} or ends[0] == ends[1]]:
        return f"{hosts[0]}'s link"
    return "the " + "\N{EN DASH}".join(sorted(ends)) + " link"


def explain_speedup(results: Results | Comparison, leader: str, other: str) -> str:
    """Decompose the speedup of `leader` over `other` into throughput and sample efficiency.

    Since time = samples / throughput, the two ratios explain the speedup exactly. Returns "" if either median time to
    target or sample count is zero or infinite, as it is for programs that report no samples.
    """
    comparison = Comparison.of(results)
    costs, names = comparison.costs, comparison.display_names
    if not {leader, other} <= costs.keys() or not comparison.summary.shows_speedups:
        return ""
    time, other_time, samples, other_samples = (
        costs[label][quantity].value for quantity in ("time", "samples") for label in (leader, other)
    )
    if not all(0 < value < float("inf") for value in (time, other_time, samples, other_samples)):
        return ""
    rate, other_rate = samples / time, other_samples / other_time
    efficiency = f"both need {samples:,.0f} to reach the target"
    if samples != other_samples:
        counts = f"{samples:,.0f} vs {other_samples:,.0f}"
        efficiency = f"it needs {samples / other_samples:.2f}x as many to reach the target ({counts})"
    return (
        f"Compared with {names[other]}, {names[leader]} processes {rate / other_rate:.2f}x as many samples per second "
        f"({rate:,.0f} vs {other_rate:,.0f}), and {efficiency}."
    )
