"""Fragments of a model: whole tensors, shared out in turn or by weight."""

from __future__ import annotations

from itertools import accumulate, pairwise

import numpy as np
import pytest

from testbed.api import Tensor, fragments


def layout(*sizes: int) -> list[Tensor]:
    """Tensors of these sizes, without gaps."""
    return [Tensor(str(first), (end - first,), first, end) for first, end in pairwise(accumulate(sizes, initial=0))]


def test_tensors_go_to_fragments_in_turn() -> None:
    found = fragments(layout(2, 3, 1, 2, 1), 2)
    assert [own.tolist() for own in found] == [[0, 1, 5, 8], [2, 3, 4, 6, 7]]


def test_the_largest_goes_first_to_the_lightest() -> None:
    """10, then 9 to the other, 2 to that one (11), 2 to the first (12), 1 to the second (12)."""
    found = fragments(layout(2, 9, 1, 10, 2), 2, "balanced")
    assert [len(own) for own in found] == [12, 12]
    assert found[0].tolist() == [*range(12, 24)]  # the 10 and the last 2
    assert found[1].tolist() == [*range(12)]


@pytest.mark.parametrize("how", ["strided", "balanced"])
def test_every_number_is_in_one_fragment(how: str) -> None:
    for count in (1, 3, 9):
        found = fragments(layout(5, 1, 8, 3, 3), count, how)  # type: ignore[arg-type]
        assert len(found) == count and np.sort(np.concatenate(found)).tolist() == [*range(20)]
    with pytest.raises(ValueError, match='"strided" or "balanced", not \'even\''):
        fragments(layout(1), 1, "even")  # type: ignore[arg-type]
