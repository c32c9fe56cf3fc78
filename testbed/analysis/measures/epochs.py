"""Time per epoch, a measure of training throughput that is independent of convergence."""

from collections.abc import Mapping

import pandas as pd

from testbed.analysis.measures.curves import RUN_KEY
from testbed.record.results import Results

type RunKey = tuple[str, int]
"""Algorithm and seed."""


def get_epoch_sizes(results: Results) -> pd.Series[int]:
    """Return the total number of training samples in each run, indexed by algorithm and seed."""
    return results.classes.groupby(RUN_KEY)["samples"].sum()


def count_epochs(results: Results, label: str) -> list[float]:
    """Return the epochs that each run of an algorithm had completed at its last evaluation, if they are known."""
    if results.classes.empty:
        return []
    samples = results.metrics[results.metrics["algorithm"] == label].groupby(RUN_KEY)["samples"].max()
    return (samples / get_epoch_sizes(results)).dropna().tolist()


def compute_epoch_times(results: Results) -> Mapping[RunKey, float]:
    """Return each run's mean seconds per epoch, skipping runs without a recorded dataset size or sample count.

    An epoch is complete when the workers together have processed as many samples as they hold. In runs with
    failures, time after the last processed sample is not counted, so that the result of a stalled run is its
    throughput before the stall.
    """
    if results.classes.empty or results.metrics.empty:
        return {}
    metrics = results.metrics
    if with_failures := [key for key, run in results.specs.items() if run.failures]:
        repeated = metrics.duplicated([*RUN_KEY, "samples"])
        metrics = metrics[~(repeated & pd.MultiIndex.from_frame(metrics[RUN_KEY]).isin(with_failures))]
    last = metrics.groupby(RUN_KEY)[["time", "samples"]].max()
    seconds: pd.Series[float] = last["time"] * get_epoch_sizes(results) / last["samples"].where(last["samples"] > 0)
    rows = seconds.dropna().rename("seconds").reset_index().to_dict("records")
    return {(str(row["algorithm"]), int(row["seed"])): float(row["seconds"]) for row in rows}
