"""The ratios between two algorithms' costs of reaching the target, or else their totals, as a tidy frame."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import astuple, dataclass

import pandas as pd

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.inference.significance import compute_ratio_interval, compute_speedup_interval
from testbed.analysis.measures.inference.speedup import compute_ratio, scale_resolution
from testbed.analysis.measures.milestones import EPOCH_TIME

FRAME_COLUMNS = (
    "algorithm", "target", "quantity", "seeds", "reached", "median", "low", "high", "factor", "factor_low",
    "factor_high", "baseline",
)  # fmt: skip


@dataclass(frozen=True)
class TargetCosts:
    """What an algorithm spent to reach the target. The keys are quantities, such as "time" and "bytes"."""

    result: AlgorithmSummary
    medians: Mapping[str, Estimate]
    by_seed: Mapping[str, Mapping[int, float]]

    def get_resolution(self, quantity: str) -> float:
        """Return the amount of a quantity that accumulates between two evaluations."""
        if quantity == EPOCH_TIME:
            return 0.0
        if quantity == "time":
            return self.result.resolution
        return scale_resolution(self.result.resolution, self.medians["time"].value, self.medians[quantity].value)


def build_ratio_frame(algorithms: Mapping[str, TargetCosts], baseline: str, target: float) -> pd.DataFrame:
    """Return a row of `FRAME_COLUMNS` per algorithm and quantity."""
    rows = []
    for label, costs in algorithms.items():
        for quantity, median in costs.medians.items():
            values = costs.by_seed[quantity].values()
            num_reached = sum(map(math.isfinite, values))
            factors = _compute_factors(costs, algorithms[baseline], quantity)
            rows.append([label, target, quantity, len(values), num_reached, *astuple(median), *factors, baseline])
    return pd.DataFrame(rows, columns=list(FRAME_COLUMNS))


def build_total_frame(algorithms: Iterable[AlgorithmSummary]) -> pd.DataFrame:
    """Return a row per algorithm and quantity of whole runs. The `FRAME_COLUMNS` that need a target are empty."""
    rows = []
    for result in algorithms:
        common = {"algorithm": result.algorithm, "seeds": result.num_seeds}
        for quantity, median in result.totals.items():
            rows.append(common | {"quantity": quantity, "median": median})
        epoch = result.epoch or Estimate(math.nan, math.nan, math.nan)
        rows.append(common | {"quantity": EPOCH_TIME, "median": epoch.value, "low": epoch.low, "high": epoch.high})
    return pd.DataFrame(rows, columns=list(FRAME_COLUMNS))


def _compute_factors(costs: TargetCosts, base: TargetCosts, quantity: str) -> tuple[float, float, float]:
    """Return the ratio of the baseline's median to the algorithm's, and its confidence interval."""
    median = costs.medians[quantity].value
    base_median = base.medians[quantity].value
    if quantity == "time":
        is_undefined = costs.result.speedup is None
    else:
        is_undefined = math.isinf(median) and math.isinf(base_median)
    if is_undefined or costs.result.is_control:
        return math.nan, math.nan, math.nan

    interval: tuple[float, float] | None
    if costs is base:
        interval = 1.0, 1.0
    elif quantity == "time":
        interval = compute_speedup_interval(costs.result, base.result)
    else:
        resolution = costs.get_resolution(quantity), base.get_resolution(quantity)
        interval = compute_ratio_interval(costs.by_seed[quantity], base.by_seed[quantity], resolution=resolution)
    low, high = interval or (0.0, math.inf)
    return compute_ratio(median, base_median), low, high
