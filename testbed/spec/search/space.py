"""Quasi-random sampling of hyperparameter configurations."""

import json
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, NamedTuple

lazy from scipy.stats.qmc import Sobol

from testbed.api.search import Range, SearchSpace

MAX_POINTS = 4096
"""Number of points that are drawn in search of distinct, valid configurations."""
EDGE = 0.1
"""Fraction of a range at each end in which a value counts as close to the bound."""
RATE_EDGE = 0.13
"""The same for learning rates. It includes the outermost of eight trials, which lie at 1/8 and 7/8."""
MIN_CHOICES = 3
"""Number of values that a list needs to have edges. One of two values is always the largest or the smallest."""
NUM_ADDED = 2
"""Number of values by which a list is extended at one end."""
MAX_RATIO = 10
"""Largest ratio between an added value and its neighbour."""


class Extension(NamedTuple):
    """The values that continue a search, in ascending order. An end that is the setting's bound has none."""

    below: tuple[float, ...] = ()
    above: tuple[float, ...] = ()


def iter_points(space: SearchSpace) -> Iterator[dict[str, Any]]:
    """Yield the distinct points of a Sobol' sequence in a space, beginning with its centre.

    The sequence is not scrambled, so it is the same everywhere, and a larger budget only appends points.
    """
    for _, point in iter_indexed_points(space, range(len(space))):
        yield point


def iter_indexed_points(
    space: SearchSpace, dimensions: Sequence[int], first: Iterable[int] = ()
) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield the distinct points of a Sobol' sequence, each after its index.

    Args:
        space: The values of each setting.
        dimensions: The dimension of the sequence that each setting takes.
        first: Indices to visit before the others.
    """
    rows = Sobol(max(dimensions, default=0) + 1, scramble=False).random(MAX_POINTS)[:, list(dimensions)].tolist()
    seen = set()
    for index in chain(first, range(1, MAX_POINTS)):
        point = {name: _pick(space[name], position) for name, position in zip(space, rows[index], strict=True)}
        if (key := repr(point)) not in seen:
            seen.add(key)
            yield index, point


def _pick(values: Range | Any, position: float) -> Any:
    """Map a position in [0, 1) to a value. Real numbers are rounded to three significant digits."""
    if not isinstance(values, Range):
        return values[int(position * len(values))]
    is_integer = isinstance(values.low, int) and isinstance(values.high, int)
    low, high = values.low, values.high + is_integer
    value = low * (high / low) ** position if values.log else low + position * (high - low)
    return min(max(math.floor(value + 1e-9) if is_integer else float(f"{value:.3g}"), values.low), values.high)


def find_near_bound(values: Range, value: float, edge: float = EDGE) -> float | None:
    """Return the bound of a range to which a value is close, if any."""
    scale = math.log if values.log else float
    position = (scale(value) - scale(values.low)) / (scale(values.high) - scale(values.low))
    return values.low if position < edge else values.high if position > 1 - edge else None


def list_numbers(values: Sequence[Any]) -> list[float]:
    """Return the distinct numbers among some choices, in ascending order."""
    return sorted({value for value in values if type(value) in (int, float)})


def extend_values(values: Range | Sequence[Any], is_valid: Callable[[float], bool]) -> Extension:
    """Continue a range by one value at each end, or a list of at least `MIN_CHOICES` numbers by `NUM_ADDED`."""
    if isinstance(values, Range):
        numbers = [values.low, values.high]
        count = 1
    else:
        numbers = list_numbers(values)
        count = NUM_ADDED
        if len(numbers) < MIN_CHOICES:
            return Extension()
    below = _continue(numbers[1], numbers[0], count, is_valid)
    above = _continue(numbers[-2], numbers[-1], count, is_valid)
    return Extension(tuple(reversed(below)), tuple(above))


def _continue(inner: float, edge: float, count: int, is_valid: Callable[[float], bool]) -> list[float]:
    """Return up to `count` valid values beyond `edge`, on the side away from `inner`."""
    added: list[float] = []
    while len(added) < count:
        value = next((value for value in _propose(inner, edge) if is_valid(value)), None)
        if value is None:
            break
        added.append(value)
        inner, edge = edge, value
    return added


def _propose(inner: float, edge: float) -> Iterator[float]:
    """Yield round values beyond `edge`: one that keeps the spacing, and then nearer ones in case it is invalid."""
    is_integer = isinstance(inner, int) and isinstance(edge, int)
    is_upper = edge > inner
    if not is_upper and (edge == 0 or (is_integer and edge == 1)):  # no setting is negative, and no count is 0
        return
    value = 2 * edge - inner
    if inner > 0 and edge > 0:
        value = edge * min(max(edge / inner, 1 / MAX_RATIO), MAX_RATIO)
    candidates = [value]
    if edge < 1 < value:  # the setting may be a fraction, with or without 1
        candidates += [1, (edge + 1) / 2]
    candidates += [edge + (value - edge) / divisor for divisor in (2, 4, 8)]
    for candidate in candidates:
        rounded = max(1, round(candidate)) if is_integer else _round(candidate, edge)
        if rounded != edge and (rounded > edge) == is_upper:
            yield rounded


def _round(value: float, edge: float) -> float:
    """Return the roundest number that is about as far from `edge` as `value` is."""
    candidates = [float(f"{value:.{digits}g}") for digits in (1, 2, 3)]
    if value > 0:
        candidates.insert(0, 10.0 ** round(math.log10(value)))
    tolerance = abs(value - edge) / 4
    return next((item for item in candidates if abs(item - value) <= tolerance), float(value))


def format_values(values: Range | Any) -> str:
    """Format a range or a list of choices, such as "1 to 200 (log scale)"."""
    if isinstance(values, Range):
        text = f"{values.low:g} to {values.high:g}"
        if values.log:
            text += " (log scale)"
        return text
    return ", ".join(value if isinstance(value, str) else json.dumps(value) for value in values)
