"""The bottleneck of an algorithm on its way to the target, given the results of its rivals."""

from collections.abc import Mapping

import pandas as pd

from testbed.analysis.bottleneck.bottleneck import MIN_SLOWDOWN, Bottleneck, find_bottleneck, find_step_bottleneck
from testbed.analysis.bottleneck.port_states import has_unknown_paths
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.record.results import Results


def find_target_bottleneck(
    results: Results, label: str, ranking: Mapping[str, AlgorithmSummary], samples: Mapping[int, float]
) -> Bottleneck | None:
    """Return what limits an algorithm until it reaches the target. `samples` has each seed's samples to target."""
    row = ranking[label]
    if row.timing and not results.lacks_dataset:
        run = next(iter(results.specs.values()))
        return find_step_bottleneck(row.timing, has_unknown_paths(run))

    ends = {}
    for seed, time in row.times.items():
        ends[seed] = results.ends.get((label, seed), row.limit)
        if not results.lacks_dataset:  # without a dataset there is no target, so the whole run counts
            ends[seed] = min(time, ends[seed])
    return find_bottleneck(results, label, ends, _compare_samples(results, label, ranking, samples))


def _compare_samples(
    results: Results, label: str, ranking: Mapping[str, AlgorithmSummary], samples: Mapping[int, float]
) -> Bottleneck:
    """Return the bottleneck of an algorithm if it never waited: compute, or more samples than the fastest needs."""
    needed = {name: row.samples for name, row in ranking.items() if row.samples and not row.is_control}
    if not needed:
        return Bottleneck("compute")

    used = needed.get(label)
    if used is None:
        metrics = results.metrics[results.metrics["algorithm"] == label]
        totals = metrics.groupby("seed")["samples"].max()
        used = totals.clip(upper=pd.Series(dict(samples))).median()
    fastest = next(iter(needed))
    ratio = used / needed[fastest]
    if ratio >= MIN_SLOWDOWN:
        return Bottleneck("samples", subject=fastest, value=ratio)
    return Bottleneck("compute")
