"""The values that continue a search beyond its edges."""

import random

import pytest

from testbed.api.search import Range
from testbed.spec.search.space import extend_values


def is_momentum(value: float) -> bool:
    return 0 <= value < 1


@pytest.mark.parametrize(
    ("values", "is_valid", "below", "above"),
    [
        ((0.01, 0.1, 1.0), lambda value: value > 0, (0.0001, 0.001), (10, 100)),
        ((0.1, 1.0), lambda value: value > 0, (), ()),  # two values have no inside
        ((1, 2, 4), lambda value: value <= 8, (), (8,)),  # no count is below 1
        ((0.25, 0.5, 1.0), lambda value: 0 < value <= 1, (0.04, 0.1), ()),
        ((True, False, None), lambda value: True, (), ()),
        (Range(0.1, 1.0), lambda value: value > 0, (0.01,), (10,)),
    ],
)
def test_extension_keeps_the_spacing_and_the_bounds(values, is_valid, below, above) -> None:
    assert extend_values(values, is_valid) == (below, above)


def test_momentum_has_a_bound_at_zero_but_not_below_one() -> None:
    below, above = extend_values((0.0, 0.5, 0.9), is_momentum)
    assert not below and above[0] == 0.95 < above[1] < 1


def test_added_values_are_valid_and_outside_any_list() -> None:
    rng = random.Random(0)
    for _ in range(300):
        values = sorted({round(rng.uniform(0.001, 0.99), 3) for _ in range(5)})
        below, above = extend_values(values, is_momentum)
        wider = [*below, *values, *above]
        assert below and above and wider == sorted(set(wider)) and all(map(is_momentum, wider))
