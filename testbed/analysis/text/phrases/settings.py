"""The settings of networks and workers in words, for the paper, the report and the dashboard.

A `list_` function returns noun phrases, and a `state_` function returns clauses that can each be a sentence.
"""

from collections.abc import Collection, Mapping, Sequence

from testbed.analysis.text.costs import get_throughputs
from testbed.analysis.text.environment import (
    format_buffers,
    format_range,
    list_step_notes,
    list_tcp_options,
)
from testbed.analysis.text.events import MAX_EVENTS, format_factors, list_traced, name_links, select_events
from testbed.analysis.text.failures import count_outages, find_only_churn, format_time, list_outages
from testbed.analysis.text.formatting import add_remarks
from testbed.listing import format_count, join_names
from testbed.network.dynamics import Event
from testbed.network.scaling import scale_event
from testbed.network.traffic import Traffic
from testbed.record.results import Results
from testbed.spec.parsing.units import FLOP_RATE, format_quantity
from testbed.spec.run import Compute, RunSpec
from testbed.spec.throughput import format_throughput

CLOCKS = {
    "virtual": "in virtual time on an emulated network with Linux TCP",
    "sim": "on a simulated network",
    "live": "in real time on an emulated network with Linux TCP",
    "hosts": "on real hosts with Linux TCP",
}
CONGESTION_NAMES = {"cubic": "Cubic", "bbr": "BBR", "reno": "Reno", "dctcp": "DCTCP"}
FAILURE_NOUNS = {"crash": "crashes", "silent": "silent failures", "pause": "pauses"}


def list_tcp_phrases(run: RunSpec, ignored: Collection[str]) -> list[str]:
    """Describe what a run's connections use."""
    name = CONGESTION_NAMES.get(run.tcp.congestion, run.tcp.congestion)
    return [f"{name} congestion control", *list_tcp_options(run.tcp), format_buffers(run, ignored)]


def list_compute_phrases(compute: Compute) -> list[str]:
    """Describe the speed of the workers."""
    phrases = [add_remarks(_describe_step(compute), list_step_notes(compute))]
    if any(factor != 1 for factor in compute.slowdown):
        phrases.append(f"a slowdown factor of {format_range(compute.slowdown)}")
    if compute.jitter.kind == "trace":
        phrases.append("jitter from a trace")
    elif compute.jitter.kind != "none":
        phrases.append(f"{compute.jitter.kind} jitter")
    if compute.stragglers:
        phrases.append(f"stragglers that are {format_range([compute.stragglers.slowdown])} times slower")
    if num_varying := len({change.rank for change in compute.changes}):
        phrases.append(f"a speed that changes on {num_varying} of them")
    for name, rate in get_throughputs(compute).items():
        phrases.append(f"{name} at {format_throughput(rate)}")
    return phrases


def _describe_step(compute: Compute) -> str:
    if compute.measured:
        return "compute times that are measured during the run (so not reproducible)"
    if compute.device:
        return f"the modelled speed of one {compute.device.name} at {compute.device.utilisation:.0%} of its peak"
    if compute.flops:
        return f"a modelled speed of {format_quantity(compute.flops, FLOP_RATE)}"
    if not compute.step:
        return "zero compute time"
    return f"a modelled time of {format_range([1e3 * compute.step])} ms per step"


def state_events(run: RunSpec, ignored: Collection[str]) -> list[str]:
    """Describe the changes to a run's links, at their full bandwidth, and its cross traffic."""
    return state_changes([scale_event(event, 1 / run.workload.scale) for event in run.events], run.traffic, ignored)


def state_changes(events: Sequence[Event], traffic: Sequence[Traffic] = (), ignored: Collection[str] = ()) -> list[str]:
    """Describe events and cross traffic. Packet loss is omitted if it is among the `ignored` settings."""
    events = select_events(events, ignored)
    clauses = [_state_event(event) for event in events[:MAX_EVENTS]]
    if others := events[MAX_EVENTS:]:
        clauses.append(f"the network has {format_count(len(others), 'more event')}")
    if traffic:
        clauses.append("the network also carries cross traffic")
    return clauses


def _state_event(event: Event) -> str:
    numbers = event.numbers
    links = name_links(event)
    if event.kind == "wandering":
        factors = format_factors(numbers["least"], numbers["most"])
        return f"another link becomes {factors} slower every {numbers['period']:g} s"
    if event.kind == "bursts":
        return f"bursts of {100 * numbers['loss']:g}% loss occur on {links}"
    if event.kind == "daily":
        return f"the bandwidth of {links} falls by a factor of {numbers['slow']:g} once a day"
    if event.kind == "trace":
        return f"a trace sets the {join_names(list_traced(event))} of {links}"
    verb = "is" if len(event.links) == 1 else "are"
    text = f"{links} {verb} {_describe_change(numbers)} at {numbers['at']:g} s"
    if "lasts" in numbers:
        text += f" for {numbers['lasts']:g} s"
    return text


def _describe_change(numbers: Mapping[str, float]) -> str:
    if numbers.get("loss") == 1:
        return "cut"
    if "flap" in numbers:
        return "repeatedly cut and restored, starting"
    settings = []
    if numbers.get("slow", 1) != 1:
        settings.append(f"a slowdown factor of {numbers['slow']:g}")
    if "rate" in numbers:
        settings.append(f"a bandwidth of {numbers['rate'] / 1e6:g} Mbit/s")
    if "delay" in numbers:
        settings.append(f"a delay of {1e3 * numbers['delay']:g} ms")
    if "loss" in numbers:
        settings.append(f"a packet loss of {100 * numbers['loss']:g}%")
    if "jitter" in numbers:
        settings.append(f"a jitter of {1e3 * numbers['jitter']:g} ms")
    if not settings:
        return "restored"
    return f"set to {join_names(settings)}"


def state_failures(results: Results) -> list[str]:
    """Describe the outages of hosts."""
    if churn := find_only_churn(results):
        text = f"random {FAILURE_NOUNS[churn.kind]} affect {format_count(len(churn.hosts), 'host')}"
        text += f", with a mean time to failure of {format_time(churn.mttf)}"
        if churn.mttr:
            text += f" and a mean time to repair of {format_time(churn.mttr)}"
        return [text]
    if outages := list_outages(results):
        return [f"host {outage}" for outage in outages]
    if count := count_outages(results):
        return [f"each run has {count} scheduled"]
    return []


def state_clock(engine: str) -> str:
    """Say how an engine measures time."""
    return f"times are measured {CLOCKS.get(engine, f'on {engine}')}"


def state_containers(results: Results) -> str:
    """Say that the workers ran in containers, or return "" if they may not have."""
    if next(iter(results.specs.values())).container and not results.done["degraded"].any():
        return "each worker runs in a container"
    return ""


def state_stopping_rules(run: RunSpec) -> list[str]:
    """Describe each way of stopping, in a fixed order, with "" for those that do not apply."""
    rules = dict.fromkeys(["target", "rounds", "samples"], "")
    if run.horizon.sustain > 1 and run.horizon.has_target:
        rules["target"] = f"the target must hold for {run.horizon.sustain} consecutive evaluations"
        if run.stops_at_target:
            rules["target"] += "; runs then stop"
    elif run.stops_at_target:
        rules["target"] = "runs stop at the target"
    if run.max_rounds and not run.workload.parameters:
        rules["rounds"] = f"runs end after round {run.max_rounds}"
    if run.max_samples:
        rules["samples"] = f"runs end after {run.horizon.format_samples()}"
    return list(rules.values())
