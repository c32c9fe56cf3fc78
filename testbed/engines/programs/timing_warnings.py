"""Warnings that the step time of a timing-only run is not what the program would take on GPUs."""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import pairwise

from testbed.engines.programs.timing_steps import MIN_EXCHANGE, Logs, TimedSteps, select_events
from testbed.engines.programs.timing_traffic import TimedJob, connects_trainers, map_ranks
from testbed.network.model import Network
from testbed.record.caveat import Caveat
from testbed.spec.run import RunSpec

MAX_UNCHARGED = 0.25
"""Fraction of the compute time above which the operators that a bare throughput omits cause a warning."""
MIN_EFFECT = 0.05
"""Fraction of the elapsed time below which they do not, because communication dominates."""
USE_PROFILE = 'use a GPU profile, such as "compute: {device: a100}" or --device a100'


def _warn(text: str, action: str) -> Caveat:
    return Caveat("program", "warning", text, action=action)


def _find_incomplete_round(steps: TimedSteps, ranks: set[int]) -> int | None:
    """Return the period of a process's exchanges with `ranks`, if its timed steps are not a multiple of it."""
    sent = [0] * steps.count
    first_pass = steps.first_pass
    for _, time, sizes in select_events(steps.events, "send"):
        if steps.start < time <= steps.end:
            # A transfer that opens the first round completes the exchange of the last one.
            index = bisect_left(steps.starts, time) - 1 if time > first_pass else -1
            sent[index] += sum(size for rank, size in sizes if rank in ranks)
    threshold = max(2 * min(sent) + MIN_EXCHANGE, max(sent) / 10)
    numbers = [number for number, size in enumerate(sent, 1) if size > threshold]
    periods = {second - first for first, second in pairwise(numbers)} or set(numbers)
    if len(periods) != 1:
        return None
    period = periods.pop()
    return period if period > 1 and period * len(numbers) != steps.count else None


def _check_rounds(logs: Logs, job: TimedJob, network: Network) -> Iterator[Caveat]:
    model_bytes = min(select_events(steps.events, "backward")[-1][4] for steps in job.processes)
    if not connects_trainers(job.traffic, job.processes, min(MIN_EXCHANGE, model_bytes / 4)):
        text = "no whole round was timed: no timed step communicated between all hosts that trained"
        yield _warn(f"{text}, so the step time and the traffic are too low", "run at least one synchronisation period")
        return
    hosts = map_ranks(logs)
    for steps in job.processes:
        remote = {rank for rank, host in hosts.items() if network.get_site(host) != network.get_site(steps.host)}
        others = {rank for rank, host in hosts.items() if host != steps.host}
        if period := _find_incomplete_round(steps, remote or others):
            text = f"the {steps.count} timed steps are not whole rounds of {period} steps, so their mean is biased"
            yield _warn(text, f"run a multiple of {period} steps, and end with the exchange")
            return


def _check_destinations(job: TimedJob, network: Network) -> Iterator[Caveat]:
    if len({network.get_site(source) == network.get_site(target) for source, target in job.assumed_pairs}) > 1:
        text = "traffic outside torch.distributed was divided equally among peers, so its part between sites is a guess"
        yield _warn(text, "compare it with the WAN traffic of the run")


def _check_memory(logs: Logs, run: RunSpec) -> Iterator[Caveat]:
    peaks = []
    for host, events in logs:
        start = min((event[1] for event in select_events(events, "forward")), default=0.0)
        if host in run.network.workers:
            peaks += [(event[2], event[3], host) for event in select_events(events, "memory") if event[1] >= start]
    if peaks:
        peak, capacity, host = max(peaks, key=lambda item: item[0])
        device = f"the {run.compute.device.name}" if run.compute.device else "an assumed 80 GiB GPU"
        text = (
            f"a process on {host} needs {peak / 1e9:,.1f} GB of device memory, but {device} has {capacity / 1e9:.1f} GB"
        )
        yield _warn(text, "shard the model further, checkpoint activations or reduce the batch size")


def _check_uncharged(logs: Logs, job: TimedJob | None) -> Iterator[Caveat]:
    charged = 0.0
    uncharged = 0.0
    elapsed = 0.0
    for _, events in logs:
        if job is not None:  # initialisation does not matter
            marks = select_events(events, "forward", "backward", "update")
        elif events:
            marks = [("start", events[0][1], 0.0, 0.0), *select_events(events, "backward", "update", "exit")]
        else:
            continue
        if marks:
            elapsed += marks[-1][1] - marks[0][1]
            charged += marks[-1][2] - marks[0][2]
            uncharged += marks[-1][3] - marks[0][3]
    if uncharged > max(MAX_UNCHARGED * charged, MIN_EFFECT * elapsed):
        text = "compute.flops ignores data types, and omits optimiser steps, copies and element-wise operators"
        fraction = uncharged / (charged + uncharged)
        yield _warn(f"{text}, which would be {fraction:.0%} of the compute time at an A100's bandwidth", USE_PROFILE)


def _check_operators(logs: Logs) -> Iterator[Caveat]:
    events = [event for _, events in logs for event in select_events(events, "uncounted", "offload", "prefetch")]
    add_time = "add their time with testbed_compute.charge(seconds=..., steps=0)"
    if names := sorted({event[2] for event in select_events(events, "uncounted")}):
        yield _warn(f"the arithmetic of these large operators is not charged: {', '.join(names)}", add_time)
    if select_events(events, "offload"):
        yield _warn("FSDP's CPU offloading is timed as if everything stayed on the device, without copies", add_time)
    if select_events(events, "prefetch"):
        yield _warn("a fixed step time cannot overlap with the all-gathers of FSDP's forward pass", USE_PROFILE)


def find_timing_warnings(logs: Logs, job: TimedJob | None, run: RunSpec) -> list[Caveat]:
    """Return the warnings of a timing-only run, given its logs and its timed steps, if any."""
    settings = {(event[2], event[3]) for _, events in logs for event in select_events(events, "setting")}
    warnings = [_warn(text, action) for text, action in sorted(settings)]
    if run.compute.flops and any(select_events(events, "compile") for _, events in logs):
        text = "the operator fusion of torch.compile is not modelled, so compute times can be about 65% too long"
        warnings.append(_warn(text, "time one step on your GPU, and set compute.step or compute.utilisation to match"))
    if job is not None:
        warnings += _check_rounds(logs, job, run.network)
        warnings += _check_destinations(job, run.network)
    return [*warnings, *_check_memory(logs, run), *_check_uncharged(logs, job), *_check_operators(logs)]
