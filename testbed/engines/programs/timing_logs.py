"""Guest-side evaluation of the logs that timing-only programs write; see `hooks/testbed_timing/log.py`."""

import json
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean

from testbed.engines.programs.timing_steps import Events, Logs, TimedSteps
from testbed.engines.programs.timing_traffic import TimedJob
from testbed.network.busiest_port import find_busiest_port
from testbed.network.model import Network
from testbed.record.host_usage import StepTiming

MAX_LOCATIONS = 3
"""Number of source lines to name in a warning."""


def read_logs(directory: Path) -> list[tuple[str, Events]]:
    """Return the host and the events of each process."""
    return [
        (file.name.rpartition(".")[0], [json.loads(line) for line in file.read_text().split("\n")[:-1]])
        for file in sorted(directory.iterdir())
    ]


def describe_dependence(logs: Logs) -> str:
    """Describe the first source lines that used skipped values; empty if there are none."""
    warnings = sorted((event for _, events in logs for event in events if event[0] == "warning"), key=lambda e: e[1])
    lines = list(dict.fromkeys(f"{location} ({what})" for _, _, location, what in warnings))
    more = f" and {len(lines) - MAX_LOCATIONS} more" if lines[MAX_LOCATIONS:] else ""
    return ", ".join(lines[:MAX_LOCATIONS]) + more


def _combine_step_times(processes: Sequence[TimedSteps]) -> float:
    """Return the step time of the job, counting from when the last process has finished an omitted first step.

    A rank just before a slow link leaves an all-reduce early. Its own second step includes the rest of the first.
    """
    if not all(steps.omits_first and steps.count == processes[0].count for steps in processes):
        return max((steps.end - steps.start) / steps.count for steps in processes)
    start = max(steps.start for steps in processes)
    end = max(steps.end for steps in processes)
    return max((end - start) / processes[0].count, *(steps.compute for steps in processes))


def summarise_job(job: TimedJob, network: Network) -> StepTiming:
    """Return the mean step of a job."""
    traffic = job.traffic
    between = sum(size for (a, b), size in traffic.items() if network.get_site(a).name != network.get_site(b).name)
    seconds = _combine_step_times(job.processes)
    computes = [steps.compute for steps in job.processes]
    return StepTiming(
        min(steps.count for steps in job.processes), seconds, max(computes), min(1.0, fmean(computes) / seconds),
        sum(traffic.values()) - between, between, *find_busiest_port(network, traffic),
    )  # fmt: skip
