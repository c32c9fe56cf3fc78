"""The bottleneck of an algorithm: the cause whose relaxation by a factor of two would save the most time.

The saving is estimated from the time that each cause takes on the critical path. The time that workers wait for it is
reported, but does not decide: a wait may be shorter than the steps around it, and a step may hide a longer transfer.
`benchmarks/bottlenecks.py` tests the result against simulations in which each cause is relaxed.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

import pandas as pd

from testbed.analysis.bottleneck.causes import Attribution, Cause
from testbed.analysis.bottleneck.time_sampling import RunSampler
from testbed.record.host_usage import StepTiming
from testbed.record.results import Results
from testbed.spec.run import Compute

NUM_SAMPLES = 600
"""Number of instants sampled per algorithm. Fractions are accurate to about two percentage points."""
MIN_SLOWDOWN = 1.25
"""Factor by which waiting or additional samples must lengthen training to be reported."""
MIN_DOMINANCE = 0.75
"""Fraction of a cause's saving that a part of it, such as one link, must give to be named instead."""
MIN_BUFFER_SAVING = 0.7
"""Fraction of latency's saving from which socket buffers, which are easier to change, are named instead."""


@dataclass(frozen=True)
class Bottleneck:
    """What limits an algorithm's time to target."""

    cause: Cause
    fraction: float = 0.0
    """Fraction of the workers' time that is spent waiting for the cause; for `compute`, waiting for anything."""
    subject: str = ""
    """The worker; the saturated port, such as "east>west"; `loss` or `buffer` if it adds to latency; or the label of
    the fastest algorithm, with which samples are compared."""
    value: float = 0.0
    """The limit: a rate in bit/s, the round-trip time or the cost per message in seconds, the TCP window in bytes, the
    loss probability, or the ratio of samples (0 if it is unknown)."""
    is_dominant: bool = True
    """Whether relaxing only `subject` gives most of the saving."""


def find_bottleneck(results: Results, label: str, ends: Mapping[int, float], samples: Bottleneck) -> Bottleneck | None:
    """Return the bottleneck of an algorithm, or None if it recorded no compute time.

    Args:
        results: Runs of the experiment.
        label: Label of the algorithm.
        ends: The time up to which each seed is analysed.
        samples: The bottleneck if workers wait little.
    """
    runs = [RunSampler(results, label, seed, end) for seed, end in ends.items() if end > 0]
    worker_time: list[Attribution] = []
    critical: list[Attribution] = []
    for run in runs:
        count = math.ceil(NUM_SAMPLES / len(runs))
        parts = list(run.sample_workers(count))
        worker_time += parts
        if run.has_messages:
            critical += run.sample_critical_paths(count)
        else:  # programs record no messages, so all their time counts as critical
            critical += _rename(parts, ["straggler"], "compute")
    if not worker_time:
        return None
    if runs[0].spec.network.has_unknown_routes:
        on_paths = ["bandwidth", "latency", "loss", "transfers"]
        worker_time = _rename(worker_time, on_paths, "network")
        critical = _rename(critical, on_paths, "network")

    computing = _compute_fraction(worker_time, "compute")
    if samples.cause == "samples" and samples.value * computing > 1:
        return samples
    cause = _choose_cause(critical)
    if 1 - computing < _compute_fraction(critical, "compute") / 2:  # no other cause can save more than all waiting
        cause = "compute"
    if cause == "compute" and computing * MIN_SLOWDOWN > 1:
        return samples
    if cause == "compute":
        return _find_compute_bottleneck(runs, worker_time, critical)
    item = _summarise(cause, critical, _compute_fraction(worker_time, cause))
    if cause == "latency":
        windows = _compute_fraction(worker_time, "buffer")
        subject = "buffer" if windows > item.fraction / 2 else item.subject
        return replace(item, fraction=item.fraction + windows, subject=subject)
    if cause == "bandwidth" and item.is_dominant and item.value and not _has_dynamics(runs[0]):
        busy = _sum_times(run.compute_link_times() for run in runs)
        return replace(item, is_dominant=_stands_out(item.subject, busy))
    return item


def find_step_bottleneck(timing: StepTiming, has_unknown_routes: bool = False) -> Bottleneck:
    """Return the bottleneck of timing-only programs, which record the traffic of a step instead of messages."""
    waiting = timing.exposed / timing.seconds
    if timing.compute > max(timing.exposed, timing.port_seconds):
        return Bottleneck("compute", waiting)
    if has_unknown_routes:
        return Bottleneck("network", waiting)
    cause: Cause = "bandwidth" if 2 * timing.port_seconds > timing.exposed else "transfers"
    return Bottleneck(cause, waiting, timing.port, timing.port_rate)


def _choose_cause(critical: Sequence[Attribution]) -> Cause:
    """Return the cause with the largest saving."""
    savings: dict[Cause, float] = defaultdict(float)
    for part in critical:
        savings[part.cause] += part.weight * part.saving
    # A window lasts one round trip, so lower latency also saves whatever a larger buffer does.
    savings["latency"] += sum(part.weight * part.saving for part in critical if part.cause == "buffer")
    cause = max(savings, key=savings.__getitem__)
    if cause == "latency" and savings["buffer"] > MIN_BUFFER_SAVING * savings["latency"]:
        return "buffer"
    return cause


def _find_compute_bottleneck(
    runs: Sequence[RunSampler], worker_time: Sequence[Attribution], critical: Sequence[Attribution]
) -> Bottleneck:
    """Decide whether the steps of all workers limit an algorithm, or those for which the others wait."""
    computing = _compute_fraction(worker_time, "compute")
    everyone = Bottleneck("compute", 1 - computing)
    item = _summarise("compute", critical, _compute_fraction(worker_time, "straggler"))
    if computing + item.fraction < MIN_SLOWDOWN * computing:
        return everyone
    if not runs[0].has_messages:
        item = _summarise("straggler", worker_time, item.fraction)
    busy = _sum_times(run.compute_busy_times() for run in runs)
    item = replace(item, is_dominant=item.is_dominant and _stands_out(item.subject, busy))
    spec = runs[0].spec
    if runs[0].has_stages:
        return replace(item, cause="stage")
    slowdown = dict(zip(spec.network.workers, spec.compute.slowdown, strict=False))
    if spec.algorithm.hyper.get("local_epochs"):
        work = pd.Series({worker: seconds / slowdown.get(worker, 1) for worker, seconds in busy.items()})
        excess_work = work[item.subject] / work.mean()
        excess_slowdown = busy[item.subject] / pd.Series(busy).mean() / excess_work
        if excess_work > max(MIN_SLOWDOWN, excess_slowdown):
            return replace(item, cause="data")
    return replace(item, cause="peer" if _has_equal_speeds(spec.compute) else "straggler")


def _summarise(cause: Cause, parts: Sequence[Attribution], fraction: float) -> Bottleneck:
    """Describe a cause by the subject and the value that take the most time."""
    weights: dict[tuple[str, float], float] = defaultdict(float)
    for part in parts:
        if part.cause == cause:
            weights[part.subject, part.value] += part.weight
    subject, value = max(weights, key=weights.__getitem__, default=("", 0.0))
    own = sum(weight for (name, _), weight in weights.items() if _is_same(name, subject))
    return Bottleneck(cause, fraction, subject, value, own > MIN_DOMINANCE * sum(weights.values()))


def _stands_out(subject: str, busy: Mapping[str, float]) -> bool:
    """Return whether halving the busy time of a worker or link saves enough before the next busiest takes over."""
    own = max((seconds for name, seconds in busy.items() if _is_same(name, subject)), default=0.0)
    other = max((seconds for name, seconds in busy.items() if not _is_same(name, subject)), default=0.0)
    return own - other >= MIN_DOMINANCE * own / 2


def _is_same(subject: str, other: str) -> bool:
    """Return whether two subjects are equal, or are the two ports of a link."""
    return set(subject.split(">")) == set(other.split(">"))


def _sum_times(by_run: Iterable[Mapping[str, float]]) -> dict[str, float]:
    totals: dict[str, float] = defaultdict(float)
    for times in by_run:
        for name, seconds in times.items():
            totals[name] += seconds
    return totals


def _compute_fraction(parts: Sequence[Attribution], cause: Cause) -> float:
    return sum(part.weight for part in parts if part.cause == cause) / sum(part.weight for part in parts)


def _rename(parts: Iterable[Attribution], causes: Sequence[str], name: Cause) -> list[Attribution]:
    return [part._replace(cause=name) if part.cause in causes else part for part in parts]


def _has_dynamics(run: RunSampler) -> bool:
    """Return whether events or background traffic make a link's busy time differ from that of its messages."""
    return bool(run.spec.events or run.spec.traffic)


def _has_equal_speeds(compute: Compute) -> bool:
    """Return whether all workers compute at the same, constant speed."""
    varies = compute.measured or compute.jitter.kind != "none" or compute.stragglers or compute.changes
    return not varies and len(set(compute.slowdown)) <= 1
