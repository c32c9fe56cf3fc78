"""How runs ended, in words. An interrupted run is no failure, though its folder is marked as failed.

Imports nothing heavy, like `testbed.terminal.progress`.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from testbed.record.results import Results

INTERRUPTED = "interrupted: KeyboardInterrupt"
"""Start of the reason that engines record after ^C or a signal to terminate."""


def outcome(state: str, reason: str) -> tuple[str, str]:
    """Return state and reason for display."""
    if state == "failed" and reason.startswith(INTERRUPTED):
        return "stopped", "the same command runs it again"
    return state, reason


def lost_in_words(results: Results) -> list[str]:
    """Return a line for every run that is not done, like "fedavg seed 2: failed: out of memory"."""
    lost = results.lost.to_dict("records")
    return [f"{_named(run)}: {': '.join(outcome(run['state'], run['reason']))}" for run in lost]


def unfinished(results: Results) -> tuple[str, ...]:
    """Return the algorithms that have no finished run, though not all of their runs have failed."""
    done, lost = set(results.done["algorithm"]), results.lost.to_dict("records")
    still_open = [run for run in lost if outcome(run["state"], run["reason"])[0] != "failed"]
    return tuple(dict.fromkeys(str(run["algorithm"]) for run in still_open if run["algorithm"] not in done))


def degraded_in_words(results: Results) -> list[str]:
    """Return a line for every finished but degraded run, like "fedavg seed 2: link a-b 12 % slow"."""
    return [f"{_named(run)}: {run['degraded']}" for run in results.done.to_dict("records") if run["degraded"]]


def _named(run: Mapping[Hashable, Any]) -> str:
    return f"{run['algorithm']} seed {run['seed']}"
