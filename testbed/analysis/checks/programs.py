"""Checks that external programs were modelled as intended."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import accumulate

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
    training = {host: totals for host, totals in usage.items() if totals.steps}
    sent = [totals.sent_bytes for totals in training.values() if totals.sent_bytes is not None]
    model_bytes = max((totals.model_bytes for totals in training.values()), default=0)
    if len(training) > 1 and sent and max(sent) < min(max(MIN_EXCHANGE, model_bytes), MAX_EXCHANGE):
        text = f"{len(training)} hosts trained but exchanged almost nothing (at most {max(sent):,} bytes each)"
        action = "check that the program initialises its process group and that the world size is not 1"
        yield Caveat("program", "error", f"{text}, so each probably trained alone", action=action)
    compute, text = run.compute, "no compute time was charged"
    if compute.measured:
        yield Caveat("program", "warning", f"compute.step: measured does not apply to programs, so {text}")
    elif usage and (compute.step or compute.flops) and not any(totals.seconds for totals in usage.values()):
        action = "other programs can call testbed_compute.charge() or testbed-charge"
        yield Caveat("program", "warning", f"{text}, because no worker ran a PyTorch backward pass", action=action)
    if compute.device and not run.algorithm.is_timing_only:
        omitted = "compute.device charges memory-bound operators only in timing-only runs, so compute times are too low"
        yield Caveat("program", "warning", omitted, action="lower compute.utilisation, or use --timing-only")
    if run.algorithm.is_timing_only:
        if not (compute.step or compute.flops or compute.measured):
            yield Caveat(
                "program",
                "warning",
                text,
                action="set compute.device to a GPU profile such as h100, or set compute.flops",
            )
    elif any(program.cuda_as_cpu for program in run.algorithm.programs):
        yield Caveat("program", "warning", GLOO_NOTE)


def check_programs(comparison: Checked) -> Iterator[Caveat]:
    """Find external programs that never started or were not modelled as intended."""
    affected: dict[Caveat, dict[str, None]] = {}
    for (label, seed), usage in read_usage(comparison.results).items():
        run = comparison.results.specs[label, seed]
        caveats, programs = list(find_usage_caveats(run, usage)), run.algorithm.programs
        for program, start in zip(programs, accumulate(program.after for program in programs), strict=True):
            if start >= run.horizon.time:
                cause = f"it is due at {start:g} s, but the run ends at {run.horizon.time:g} s"
                command = mask_assignments(program.run)
                caveats.append(Caveat("program", "error", f'"{command}" never started: {cause}'))
        for caveat in caveats:
            affected.setdefault(caveat, {})[label] = None
    for caveat, labels in affected.items():
        yield replace(caveat, text=f"{', '.join(labels)}: {caveat.text}", subject=tuple(labels))
