"""Checks that external programs were modelled as intended."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from testbed.analysis.checks.checked import Checked
from testbed.analysis.measures.program_usage import read_usage
from testbed.record.caveat import Caveat
from testbed.record.host_usage import HostUsage
from testbed.spec.hidden_values import mask_assignments
from testbed.spec.run import RunSpec

MIN_EXCHANGE, MAX_EXCHANGE = 1_000, 100_000
"""Bounds in bytes on the traffic that counts as almost nothing. Between them, the limit is the size of the model."""
GLOO_NOTE = "CUDA was mapped to the CPU and NCCL to gloo, so the collectives are gloo's; NCCL's traffic may differ"


def find_usage_caveats(run: RunSpec, usage: Mapping[str, HostUsage]) -> Iterator[Caveat]:
    """Yield the caveats of a run of programs, given the totals of its hosts."""
    yield from _check_exchange(usage)
    yield from _check_compute(run, usage)
    if not run.algorithm.is_timing_only and any(program.cuda_as_cpu for program in run.algorithm.programs):
        yield Caveat("program", "warning", GLOO_NOTE)


def _check_exchange(usage: Mapping[str, HostUsage]) -> Iterator[Caveat]:
    """Find hosts that trained without communicating."""
    training = [totals for totals in usage.values() if totals.steps]
    sent = [totals.sent_bytes for totals in training if totals.sent_bytes is not None]
    if len(training) < 2 or not sent:
        return
    model_bytes = max(totals.model_bytes for totals in training)
    if max(sent) < min(max(MIN_EXCHANGE, model_bytes), MAX_EXCHANGE):
        text = f"{len(training)} hosts trained but exchanged almost nothing (at most {max(sent):,} bytes each)"
        action = "check that the program initialises its process group and that the world size is not 1"
        yield Caveat("program", "error", f"{text}, so each probably trained alone", action=action)


def _check_compute(run: RunSpec, usage: Mapping[str, HostUsage]) -> Iterator[Caveat]:
    """Find compute time that was not charged."""
    compute = run.compute
    has_speed = bool(compute.step or compute.flops)
    problem = "no compute time was charged"
    if compute.measured:
        yield Caveat("program", "warning", f"compute.step: measured does not apply to programs, so {problem}")
    elif has_speed and usage and not any(totals.seconds for totals in usage.values()):
        action = "other programs can call testbed_compute.charge() or testbed-charge"
        yield Caveat("program", "warning", f"{problem}, because no worker ran a PyTorch backward pass", action=action)
    elif not has_speed and run.algorithm.is_timing_only:
        action = "set compute.device to a GPU profile such as h100, or set compute.flops"
        yield Caveat("program", "warning", problem, action=action)
    if compute.device and not run.algorithm.is_timing_only:
        text = "compute.device charges memory-bound operators only in timing-only runs, so compute times are too low"
        yield Caveat("program", "warning", text, action="lower compute.utilisation, or use --timing-only")


def check_programs(comparison: Checked) -> Iterator[Caveat]:
    """Find programs that start too late, do not communicate or are charged no compute time."""
    usage = read_usage(comparison.results)
    affected: dict[Caveat, list[str]] = {}
    for (label, seed), run in comparison.results.specs.items():
        if not run.algorithm.programs:
            continue
        totals = usage.get((label, seed), {})
        for caveat in (*find_usage_caveats(run, totals), *_check_start_times(run)):
            affected.setdefault(caveat, []).append(label)
    for caveat, labels in affected.items():
        subject = tuple(dict.fromkeys(labels))
        yield replace(caveat, text=f"{', '.join(subject)}: {caveat.text}", subject=subject)


def _check_start_times(run: RunSpec) -> Iterator[Caveat]:
    start = 0.0
    for program in run.algorithm.programs:
        start += program.after
        if start >= run.horizon.time:
            cause = f"it is due at {start:g} s, but the run ends at {run.horizon.time:g} s"
            yield Caveat("program", "error", f'"{mask_assignments(program.run)}" never started: {cause}')
