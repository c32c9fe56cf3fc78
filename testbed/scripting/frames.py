"""The frames that `Results` derives from the comparison of one configuration."""

import math
from typing import TYPE_CHECKING

import pandas as pd

from testbed.analysis.measures.inference.final_scores import compute_lead, compute_lead_interval
from testbed.analysis.measures.inference.significance import compute_speedup, compute_speedup_interval
from testbed.analysis.measures.network_bytes import get_network_messages, get_sites

if TYPE_CHECKING:
    from testbed.analysis.comparison import Comparison
    from testbed.analysis.measures.summary import Summary


def build_time_frame(comparison: Comparison) -> pd.DataFrame:
    """Return the time to target with a row per algorithm, fastest first, and a column per seed."""
    rows = []
    for label, result in comparison.ranking.items():
        times = {f"seed {seed}": time for seed, time in sorted(result.times.items())}
        times = {"median": result.time.value, **times}
        if not comparison.results.horizon.has_target:
            times = dict.fromkeys(times, math.nan)
        rows.append({"algorithm": label, **times})
    return pd.DataFrame(rows)


def build_lead_frame(comparison: Comparison) -> pd.DataFrame:
    """Return the speedup of the fastest algorithm over each other one; empty if all miss the target."""
    summary = comparison.summary
    if not summary.has_target:
        return _build_score_lead_frame(summary)
    rows = []
    for other in summary.ranked[1:] if summary.fastest else ():
        first = summary.ranked[0]
        speedup = compute_speedup(first, other)
        factor = speedup.factor if speedup else math.nan
        low, high = compute_speedup_interval(first, other) or (math.nan, math.nan)
        is_bound = bool(speedup and speedup.bound)
        rows.append((first.algorithm, other.algorithm, factor, low, high, is_bound, summary.get_verdict(other).value))
    return pd.DataFrame(rows, columns=["algorithm", "baseline", "speedup", "low", "high", "is_bound", "verdict"])


def _build_score_lead_frame(summary: Summary) -> pd.DataFrame:
    """Return the lead of the best algorithm's final score over that of each other one."""
    rows = []
    for other in summary.ranked[1:]:
        first = summary.ranked[0]
        lead = compute_lead(first, other, summary.metric)
        low, high = (
            end if math.isfinite(end) else math.nan for end in compute_lead_interval(first, other, summary.metric)
        )
        rows.append((first.algorithm, other.algorithm, lead, low, high, summary.get_verdict(other).value))
    return pd.DataFrame(rows, columns=["algorithm", "baseline", "lead", "low", "high", "verdict"])


def build_score_frame(comparison: Comparison) -> pd.DataFrame:
    """Return the curve by which each run is ranked."""
    return comparison.steps.assign(metric=comparison.summary.metric.name)


def build_traffic_frame(comparison: Comparison) -> pd.DataFrame:
    """Return the messages that count as traffic, with the sites of their ends."""
    messages = get_network_messages(comparison.results)
    network = next(iter(comparison.results.specs.values())).network
    return messages.assign(
        source_site=get_sites(messages["source"], network), target_site=get_sites(messages["target"], network)
    )
