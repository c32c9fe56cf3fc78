"""Guest-side summary of a timing-only run."""

from pathlib import Path

from testbed.engines.emulated.port_monitor import PortRecorder
from testbed.engines.emulated.status import report_status
from testbed.engines.programs.byte_counters import ByteCounters
from testbed.engines.programs.charging import CHARGING_DIR, TIMING_DIR
from testbed.engines.programs.overlay import export_files
from testbed.engines.programs.timing_limits import explain_slowdown
from testbed.engines.programs.timing_logs import describe_dependence, read_logs, summarise_job
from testbed.engines.programs.timing_traffic import find_timed_job
from testbed.engines.programs.timing_warnings import find_timing_warnings
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise


def report_timing(run: RunSpec, counters: ByteCounters, ports: PortRecorder, diverted_dir: Path | None) -> None:
    """Report the programs' step time and any warnings to the host. With `diverted_dir`, export their files too."""
    logs = read_logs(CHARGING_DIR / TIMING_DIR)
    if diverted_dir is not None:
        has_arrays = any(event[0] == "array" for _, events in logs for event in events)
        report_status("files", notices=export_files(diverted_dir, has_arrays))
    job = find_timed_job(logs, counters)
    timing = serialise(summarise_job(job, run.network)) if job else None
    caveats = find_timing_warnings(logs, job, run)
    if job:
        caveats += explain_slowdown(job, run, ports.drops)
    warnings = serialise(caveats)
    report_status("timed", timing=timing, dependence=describe_dependence(logs), warnings=warnings)
