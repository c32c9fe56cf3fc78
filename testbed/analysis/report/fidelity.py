"""Accuracy of the emulated network: what runs measured before training, compared with what was expected."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.record.json_file import read_json
from testbed.record.results import Results
from testbed.spec.run import Fidelity

WHY_NOT = (
    "as a single flow cannot fill a link with loss, jitter or a queue discipline, or a path that holds more data in "
    "flight than fits into memory"
)


@dataclass(frozen=True)
class NetworkErrors:
    """The largest errors that one run measured; NaN where nothing could be compared."""

    run: str
    """for example "fedavg seed 1"."""
    round_trip: float
    """seconds."""
    jitter_error: float
    """standard error of a mean round trip due to jitter, in seconds; 0 without jitter."""
    unanswered: int
    """round trips without a reply."""
    transfer: float
    """of bulk transfers, as a share of the expected goodput."""
    not_compared: int
    """bulk transfers whose goodput could not be predicted or measured."""

    def cells(self) -> tuple[str, str]:
        """Return both errors for a table."""
        trip = "not measured" if math.isnan(self.round_trip) else f"{1e3 * self.round_trip:.3g} ms"
        flow = "not compared" if math.isnan(self.transfer) else f"{100 * self.transfer:.2g} %"
        return trip, flow


def network_errors(results: Results) -> list[NetworkErrors]:
    """Return the errors of every finished run that measured its network; simulated ones do not."""
    errors = []
    for run in results.done.itertuples():
        record = read_json(Path(str(run.path)) / "fidelity.json")
        trips, flows = (record.get(name) or [] for name in ("round_trips", "goodputs"))
        if trips or flows:
            errors.append(_errors_of(f"{run.algorithm} seed {run.seed}", trips, flows))
    return errors


def _errors_of(run: str, trips: list[dict[str, Any]], flows: list[dict[str, Any]]) -> NetworkErrors:
    answered, comparable = _comparable(trips), _comparable(flows)
    return NetworkErrors(
        run,
        round_trip=_largest(abs(measured - expected) for measured, expected in answered),
        jitter_error=max((float(one.get("uncertainty") or 0.0) for one in trips), default=0.0),
        unanswered=len(trips) - len(answered),
        transfer=_largest(abs(measured / expected - 1) for measured, expected in comparable if expected),
        not_compared=len(flows) - len(comparable),
    )


def _comparable(entries: Iterable[Mapping[str, Any]]) -> list[tuple[float, float]]:
    """Return measured and expected values where both exist: echoes may be lost, and some rates cannot be predicted."""
    pairs = ((one.get("measured"), one.get("expected")) for one in entries)
    return [(measured, expected) for measured, expected in pairs if measured is not None and expected is not None]


def _largest(errors: Iterable[float]) -> float:
    return max(errors, default=math.nan)


def fidelity_in_words(results: Results, errors: list[NetworkErrors]) -> str:
    """Compare the largest errors of all runs with the tolerances."""
    if not errors:
        simulated = any(run.engine == "sim" for run in results.specs.values())
        return "Simulated: there was no network to measure." if simulated else "No run has measured its network."
    allowed = next(iter(results.specs.values())).fidelity
    measured = f"Before training, {len(errors)} of {len(results.done)} runs measured their network."
    return " ".join([measured, _trips_in_words(errors, allowed), _flows_in_words(errors, allowed)]).strip()


def _trips_in_words(errors: list[NetworkErrors], allowed: Fidelity) -> str:
    worst = _largest(one.round_trip for one in errors if not math.isnan(one.round_trip))
    unanswered = sum(one.unanswered for one in errors)
    lost = f" {unanswered} got no reply." if unanswered else ""
    if math.isnan(worst):
        return f"No round trip could be measured.{lost}" if lost else ""
    margin = ", plus sampling error from jitter" if any(one.jitter_error for one in errors) else ""
    error = f"{1e3 * worst:.2g} ms ({1e3 * allowed.round_trip:g} ms allowed{margin})"
    return f"Round trips were off by at most {error}.{lost}"


def _flows_in_words(errors: list[NetworkErrors], allowed: Fidelity) -> str:
    worst = _largest(one.transfer for one in errors if not math.isnan(one.transfer))
    not_compared = sum(one.not_compared for one in errors)
    if math.isnan(worst):
        return f"Bulk transfers were not compared, {WHY_NOT}." if not_compared else ""
    rest = f"; {not_compared} more were not compared, {WHY_NOT}" if not_compared else ""
    return f"Bulk transfers were off by at most {100 * worst:.2g} % ({100 * allowed.goodput:g} % allowed){rest}."
