"""Display status of runs. Interrupted runs are stored as failed but shown as stopped.

`testbed.terminal.progress` uses this module, so it must avoid slow imports.
"""

from collections.abc import Hashable, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from testbed.record.results import Results

INTERRUPTED = "interrupted: KeyboardInterrupt"
"""Prefix of the failure reason that engines store after SIGINT or SIGTERM."""


def get_display_status(state: str, reason: str) -> tuple[str, str]:
    """Convert a stored state and reason to their display form."""
    if state == "failed" and reason.startswith(INTERRUPTED):
        return "stopped", "repeat the command to rerun it"
    return state, reason


def describe_excluded_runs(results: Results) -> list[str]:
    """Describe each run that did not finish, as in "fedavg seed 2: failed: out of memory"."""
    excluded = results.lost.to_dict("records")
    return [f"{_format_run(run)}: {': '.join(get_display_status(run['state'], run['reason']))}" for run in excluded]


def list_unfinished(results: Results) -> tuple[str, ...]:
    """Return the algorithms that have no finished run and at least one run that has not failed."""
    done, excluded = set(results.done["algorithm"]), results.lost.to_dict("records")
    pending = [run for run in excluded if get_display_status(run["state"], run["reason"])[0] != "failed"]
    return tuple(dict.fromkeys(str(run["algorithm"]) for run in pending if run["algorithm"] not in done))


def describe_degraded_runs(results: Results) -> list[str]:
    """Describe each finished but degraded run, as in "fedavg seed 2: link a-b 12% slow"."""
    return [f"{_format_run(run)}: {run['degraded']}" for run in results.done.to_dict("records") if run["degraded"]]


def _format_run(run: Mapping[Hashable, Any]) -> str:
    return f"{run['algorithm']} seed {run['seed']}"


def count_degraded(results: Results) -> dict[str, int]:
    """Return the number of degraded runs of each algorithm that has finished runs."""
    groups = results.done.groupby("algorithm", sort=False)["degraded"]
    return {str(label): sum(map(bool, reasons)) for label, reasons in groups}
