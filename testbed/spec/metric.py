"""Evaluation metrics that can be used as a target."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Metric:
    """Measure of model quality."""

    name: str
    """Name used in experiment files."""
    label: str
    column: str
    """Source column in the `metrics` table."""
    higher_is_better: bool

    @property
    def worst_value(self) -> float:
        """Worst possible value, used as a substitute for NaN."""
        return 0.0 if self.higher_is_better else math.inf

    def extract(self, rows: Any) -> Any:
        """Extract the metric from a row or a data frame, preserving missing values."""
        values = rows[self.column]
        if self.name != "perplexity":
            return values
        import numpy as np  # keep this module cheap to import

        with np.errstate(over="ignore"):
            return np.exp(values)

    def meets_target(self, values: Any, target: float, tolerance: float) -> Any:
        """Return whether `values` meet the target within `tolerance`, elementwise for arrays."""
        return values >= target - tolerance if self.higher_is_better else values <= target + tolerance

    def format_value(self, value: float, digits: int | None = None) -> str:
        """Format a value, such as "80%" or "0.512". `digits` is the number of decimals of a percentage."""
        if not self.higher_is_better:
            return f"{value:.4g}"
        return f"{value * 100:.6g}%" if digits is None else f"{value * 100:.{digits}f}%"

    def format_target(self, value: float) -> str:
        """Format a target, such as "80%", "80% for every worker" or "loss 0.5"."""
        if self.higher_is_better:
            return self.format_value(value) + (" for every worker" if self.name == "worst" else "")
        return f"{self.name} {self.format_value(value)}"


ACCURACY = Metric("accuracy", "test accuracy", "accuracy", higher_is_better=True)
METRICS = {
    "accuracy": ACCURACY,
    "worst": Metric("worst", "worst-worker test accuracy", "worst", higher_is_better=True),
    "loss": Metric("loss", "test loss", "loss", higher_is_better=False),
    "perplexity": Metric("perplexity", "test perplexity", "loss", higher_is_better=False),
}
