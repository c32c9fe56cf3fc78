"""Output and exit status of the programs started by `testbed exec`."""

import signal
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from testbed.analysis.checks.buffers import describe_effects, has_tuned_buffers
from testbed.analysis.checks.programs import find_usage_caveats
from testbed.analysis.measures.cost.job_cost import extrapolate_step
from testbed.analysis.measures.program_usage import describe_timing_model, format_usage
from testbed.analysis.measures.validity.stock_buffers import estimate_from_totals
from testbed.analysis.quantities import format_amount, format_volume
from testbed.analysis.text.amounts import ACCURACY_NOTE, RING_NOTE, describe_job
from testbed.analysis.text.step_timing import describe_timing
from testbed.listing import format_count
from testbed.record.host_usage import DEPENDENCE_ACTION, DEPENDENCE_WARNING, NO_STEP, StepTiming
from testbed.spec.pricing import Pricing

if TYPE_CHECKING:
    from testbed.engines.programs.supervisor import OutputLine, ProgramResult
    from testbed.spec.run import RunSpec


def create_printer(names: Sequence[str]) -> Callable[[OutputLine], None]:
    """Return a function that prints output lines, prefixed with the process name if there are several processes."""
    width = max(map(len, names)) if len(names) > 1 else 0

    def show(line: OutputLine) -> None:
        prefix = f"{line.name:{width}} | " if width else ""
        stream = sys.stderr if line.is_stderr else sys.stdout
        stream.write(f"{prefix}{line.text}\n")
        stream.flush()

    return show


def format_outcome(outcome: ProgramResult) -> str:
    """Summarise the exit status, virtual time and traffic of the programs."""
    causes = {name: _format_exit_code(code) for name, code in outcome.exit_codes.items() if code}
    causes |= dict.fromkeys(outcome.out_of_memory, "out of memory")
    failed = [f"{name} ({cause})" for name, cause in causes.items()]
    parts = [f"failed: {', '.join(failed)}"] if failed else []
    if outcome.running:
        parts.append(f"still running: {', '.join(outcome.running)}")
    if outcome.not_started:
        due = [f"{name} (due at {time:g} s)" for name, time in outcome.not_started.items()]
        parts.append(f"not started: {', '.join(due)}")
    if outcome.error:
        parts.append(outcome.error)
    if not parts:
        elapsed = max(outcome.exit_times.values(), default=outcome.time)
        duration = f"{elapsed:.3f} s" if elapsed >= 1 else f"{elapsed * 1e3:.1f} ms"
        parts = [f"{format_count(len(outcome.exit_codes), 'program')} finished in {duration} (virtual time)"]
    parts += outcome.describe_outages()
    if outcome.total_bytes is not None:
        scope = " summed over links" if outcome.usage and outcome.total_bytes else ""
        parts.append(f"WAN traffic: {outcome.total_bytes / 1e6:,.3f} MB{scope}")
    return "; ".join(parts)


def _describe_device(run: RunSpec) -> list[str]:
    if gpu := run.compute.device:
        return [f"Device: {gpu.name} at {gpu.utilisation:.0%} of its peak rates"]
    if run.compute.flops:
        return ["Device: only matrix products, convolutions and attention are charged, at one rate for all data types"]
    return []


def format_details(outcome: ProgramResult, run: RunSpec) -> list[str]:
    """Return the lines that follow the summary: the totals of each host, warnings and hints."""
    lines = [f"  {line}" for line in format_usage(outcome.usage)]
    has_failed = any(outcome.exit_codes.values())
    if run.algorithm.is_timing_only and not has_failed and outcome.total_bytes is not None:
        lines += (
            [*describe_timing(outcome.timing), describe_timing_model(run)]
            if outcome.timing
            else [f"warning: {NO_STEP}"]
        )
        lines += _describe_device(run)
    if outcome.timing and _is_link_idle(outcome.timing) and not has_failed:
        lines.append(
            'hint: the link was often idle while the ranks waited; see "Why a link is idle" in docs/collectives.md'
        )
    lines += [f"{notice}." for notice in outcome.file_notices]
    if outcome.dependence:
        lines.append(f"warning: {DEPENDENCE_WARNING} {outcome.dependence}; {DEPENDENCE_ACTION}")
    if not has_failed:
        lines += _describe_buffers(outcome, run)
        return lines + [f"warning: {line}" for line in (*outcome.warnings, *find_usage_caveats(run, outcome.usage))]
    if outcome.needs_cuda and not all(program.cuda_as_cpu for program in run.algorithm.programs):
        lines.append("hint: hosts have no GPU; add --cuda-as-cpu before -- to map CUDA to the CPU and NCCL to gloo")
    return lines


def _describe_buffers(outcome: ProgramResult, run: RunSpec) -> list[str]:
    """Return a line if the socket buffers of stock Linux would limit the programs' traffic."""
    if not has_tuned_buffers(run):
        return []
    effect = estimate_from_totals(run, outcome.usage, outcome.time, outcome.total_bytes or 0)
    if effect is None:
        return []
    caveat = describe_effects(run, {run.algorithm.label: effect}, {})
    return [f"{caveat.severity}: {caveat}"]


def format_totals(outcome: ProgramResult, run: RunSpec, pricing: Pricing) -> list[str]:
    """Return lines with the duration, traffic and cost of the total steps, if the file asks for them."""
    if pricing == Pricing() or any(outcome.exit_codes.values()):
        return []
    if not (outcome.timing and pricing.total_steps):
        return ["warning: no cost was estimated; testbed exec needs total_steps and a step timed with --timing-only"]
    cost = extrapolate_step(run, outcome.timing, pricing)
    hours = f"{format_amount(cost.device_hours)} device-hours on {format_count(cost.devices, 'device')}"
    traffic = f"{format_volume(cost.between_bytes)} between sites"
    return [f"{describe_job(cost)}: {hours}, {traffic}", f"  {RING_NOTE}. {ACCURACY_NOTE}."]


def _is_link_idle(timing: StepTiming) -> bool:
    """Return whether waiting dominates the step, although the busiest link needs far less time for its bytes."""
    return timing.exposed > timing.compute and 0 < timing.port_seconds < 0.6 * timing.exposed


def _format_exit_code(code: int) -> str:
    return signal.Signals(-code).name if code < 0 else f"exit code {code}"
