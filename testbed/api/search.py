"""Declaration of the hyperparameter values that tuning tries."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Range:
    """An interval of hyperparameter values, including its bounds. If both bounds are integers, so are the values."""

    low: float
    high: float
    log: bool = True
    """Whether values are uniform on a logarithmic scale, which requires `low` > 0."""


SearchSpace = Mapping[str, Range | Sequence[Any]]
"""A `Range` or a sequence of choices for each hyperparameter."""
