"""Guest-side summary of a timing-only run."""

from functools import cache
from pathlib import Path

from testbed.engines.emulated.port_monitor import PortRecorder
from testbed.engines.emulated.status import report_status
from testbed.engines.programs.byte_counters import ByteCounters
from testbed.engines.programs.charging import CHARGING_DIR, TIMING_DIR
from testbed.engines.programs.overlay import export_files
from testbed.engines.programs.timing_limits import explain_slowdown
from testbed.engines.programs.timing_logs import describe_dependence, read_logs, summarise_job
from testbed.engines.programs.timing_steps import Events
from testbed.engines.programs.timing_traffic import find_timed_job
from testbed.engines.programs.timing_warnings import find_timing_warnings
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise


@cache
def _read_logs() -> list[tuple[str, Events]]:
    return read_logs(CHARGING_DIR / TIMING_DIR)


def export_timing_files(diverted_dir: Path) -> list[str]:
    """Copy the programs' files to the host; see `export_files`."""
    has_arrays = any(event[0] == "array" for _, events in _read_logs() for event in events)
    return export_files(diverted_dir, has_arrays)


def report_timing(run: RunSpec, counters: ByteCounters, ports: PortRecorder) -> None:
    """Report the programs' step time and any warnings to the host."""
    logs = _read_logs()
    job = find_timed_job(logs, counters)
    timing = serialise(summarise_job(job, run.network)) if job else None
    caveats = find_timing_warnings(logs, job, run)
    if job:
        caveats += explain_slowdown(job, run, ports.drops)
    warnings = serialise(caveats)
    report_status("timed", timing=timing, dependence=describe_dependence(logs), warnings=warnings)
