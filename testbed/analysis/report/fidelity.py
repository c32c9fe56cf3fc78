"""Emulation fidelity: measured RTT and goodput compared with their expected values."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.analysis.algorithm_names import get_display_names
from testbed.listing import format_count
from testbed.record.json_file import read_json
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.run import FidelityConfig

SKIP_REASON = (
    "as a single flow cannot saturate a link with packet loss, jitter, ECN or a queue discipline, or a path whose "
    "bandwidth-delay product exceeds the available memory"
)


@dataclass(frozen=True)
class FidelityStats:
    """Largest measurement errors of one run; NaN where no comparison was possible."""

    run: str
    """Run name, such as "FedAvg seed 1"."""
    rtt_error: float
    """Absolute RTT error in seconds."""
    jitter_error: float
    """Standard error of the mean RTT due to jitter, in seconds."""
    num_lost: int
    """Number of RTT probes without a reply."""
    goodput_error: float
    """Goodput error of bulk transfers, relative to the expected goodput."""
    num_skipped: int
    """Number of bulk transfers whose goodput could not be predicted or measured."""

    def format_cells(self) -> tuple[str, str]:
        """Format the RTT and goodput errors as table cells."""
        rtt = "not measured" if math.isnan(self.rtt_error) else f"{1e3 * self.rtt_error:.3g} ms"
        goodput = "not compared" if math.isnan(self.goodput_error) else f"{100 * self.goodput_error:.2g}%"
        return rtt, goodput


def read_network_errors(results: Results) -> list[FidelityStats]:
    """Read the errors of each finished run that measured its network. Simulated runs have none."""
    errors, names = [], get_display_names(results)
    for run in results.done.itertuples():
        record = read_json(Path(str(run.path)) / "fidelity.json")
        pings, flows = (record.get(name) or [] for name in ("round_trips", "goodputs"))
        if pings or flows:
            errors.append(_compute_errors(f"{names[str(run.algorithm)]} seed {run.seed}", pings, flows))
    return errors


def _compute_errors(run: str, pings: list[dict[str, Any]], flows: list[dict[str, Any]]) -> FidelityStats:
    rtts, goodputs = _extract_pairs(pings), _extract_pairs(flows)
    return FidelityStats(
        run,
        rtt_error=_max_or_nan(abs(measured - expected) for measured, expected in rtts),
        jitter_error=max((float(entry.get("uncertainty") or 0.0) for entry in pings), default=0.0),
        num_lost=len(pings) - len(rtts),
        goodput_error=_max_or_nan(abs(measured / expected - 1) for measured, expected in goodputs if expected),
        num_skipped=len(flows) - len(goodputs),
    )


def _extract_pairs(entries: Iterable[Mapping[str, Any]]) -> list[tuple[float, float]]:
    """Return (measured, expected) pairs, skipping lost probes and unpredictable rates."""
    pairs = ((entry.get("measured"), entry.get("expected")) for entry in entries)
    return [(measured, expected) for measured, expected in pairs if measured is not None and expected is not None]


def _max_or_nan(errors: Iterable[float]) -> float:
    return max(errors, default=math.nan)


def describe_fidelity(results: Results, errors: list[FidelityStats], num_runs: int = 0) -> str:
    """Compare the largest errors of all runs with the tolerances. A sweep has more runs than `results`."""
    if any(run.network.machines for run in results.specs.values()):
        return "The runs used real hosts, and measured their round-trip times. Their bandwidths were not measured."
    if not errors:
        simulated = any(ENGINES[run.engine].simulated for run in results.specs.values())
        return "Simulated runs have no network to measure." if simulated else "No run measured its network."
    tolerance = next(iter(results.specs.values())).fidelity
    intro = f"Before training, {len(errors)} of {num_runs or len(results.done)} runs measured their network."
    return f"{intro} {_describe_rtt_errors(errors, tolerance)} {_describe_goodput_errors(errors, tolerance)}".strip()


def _describe_rtt_errors(errors: list[FidelityStats], tolerance: FidelityConfig) -> str:
    worst = _max_or_nan(entry.rtt_error for entry in errors if not math.isnan(entry.rtt_error))
    num_lost = sum(entry.num_lost for entry in errors)
    loss_note = f" {format_count(num_lost, 'probe')} got no reply." if num_lost else ""
    if math.isnan(worst):
        return f"No RTT could be measured.{loss_note}" if loss_note else ""
    margin = ", plus sampling error from jitter" if any(entry.jitter_error for entry in errors) else ""
    error = f"{1e3 * worst:.2g} ms ({1e3 * tolerance.round_trip:g} ms allowed{margin})"
    return f"The maximum RTT error was {error}.{loss_note}"


def _describe_goodput_errors(errors: list[FidelityStats], tolerance: FidelityConfig) -> str:
    worst = _max_or_nan(entry.goodput_error for entry in errors if not math.isnan(entry.goodput_error))
    num_skipped = sum(entry.num_skipped for entry in errors)
    if math.isnan(worst):
        return f"Bulk transfers were not compared, {SKIP_REASON}." if num_skipped else ""
    note = f"; {num_skipped} more could not be compared, {SKIP_REASON}" if num_skipped else ""
    return f"The maximum goodput error was {100 * worst:.2g}% ({100 * tolerance.goodput:g}% allowed){note}."
