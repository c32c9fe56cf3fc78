"""What the test loss of a run says about the value of its steps and of the time in which a host was down."""

import math

import numpy as np
import pandas as pd

from testbed.record.tables import MEAN

NUM_PARTS = 4
"""Number of parts of an outage whose progress is compared."""


class LossCurve:
    """The logarithm of each new minimum of the loss in the first `end` seconds of one run."""

    def __init__(self, metrics: pd.DataFrame, end: float) -> None:
        is_mean = metrics["node"] == MEAN
        is_initial = metrics["time"] < metrics["time"][is_mean].min()  # a server's first model has no average
        rows = metrics[is_mean | is_initial] if is_mean.any() else metrics
        rows = rows[(rows["time"] <= end) & (rows["loss"] > 0)].sort_values("time", kind="stable")
        rows = rows[rows["loss"] < rows["loss"].cummin().shift(fill_value=math.inf)]
        self._end = end
        self._times = rows["time"].to_numpy(float)
        self._values = np.log(rows["loss"].to_numpy(float))

    def compute_total_fall(self) -> float:
        """Return the fall from the first evaluation to the lowest, or 0 if there is none."""
        return float(self._values[0] - self._values[-1]) if len(self._values) else 0.0

    def compute_steepest_fall(self, period: float) -> float:
        """Return the largest fall within `period` seconds, or NaN if the loss never falls."""
        if len(self._times) < 2:
            return math.nan
        return float((np.interp(self._times - period, self._times, self._values) - self._values).max())

    def compute_stagnation(self, start: float, end: float) -> float:
        """Return the fraction of an interval that is wasted, judging by how fast the loss falls after it.

        Learning normally slows down, so faster progress afterwards shows that something was missing.
        """
        if len(self._times) < 2 or self._times[-1] <= end:
            return 0.0
        edges = np.append(np.linspace(start, end, NUM_PARTS + 1), self._end)
        slopes = np.diff(np.interp(edges, self._times, self._values)) / np.diff(edges)
        if not slopes[-1]:
            return 0.0
        return float((1 - slopes[:-1] / slopes[-1]).clip(min=0).mean())
