"""Tests that arithmetic in blocks gives the results of plain NumPy, without its temporaries."""

import tracemalloc

import numpy as np
import pytest

from testbed.api import add_difference, weighted_mean
from testbed.api.blocks import BLOCK_SIZE, MIN_SIZE
from testbed.spec.run import Workload
from testbed.workload.optimiser import Optimiser

LARGE = 2 * MIN_SIZE + 7
OPTIMISERS = [("sgd", 0), ("sgd", 0.9), ("nesterov", 0.9), ("adam", 0), ("adamw", 0)]


def draw(*shape: int) -> np.ndarray:
    return np.random.default_rng(0).standard_normal(shape, np.float32)


def make_optimiser(name: str, momentum: float) -> Optimiser:
    return Optimiser(Workload("digits", "mlp", 2, 0.1, optimiser=name, momentum=momentum, weight_decay=0.01))


@pytest.mark.parametrize("shape", [(), (0,), (5,), (LARGE,), (2, MIN_SIZE), (MIN_SIZE, 2)])
def test_mean_equals_the_formula(shape: tuple[int, ...]) -> None:
    first, second = draw(2, *shape)
    expected = first * np.float32(0.3) + second * np.float32(0.7)
    assert np.array_equal(weighted_mean([first, second], [3, 7]), expected)


@pytest.mark.parametrize("size", [5, LARGE])
def test_difference_may_involve_its_target(size: int) -> None:
    model, other = draw(2, size)
    expected = model - np.float32(0.3) * (model - other)
    add_difference(model, -0.3, model, other)
    assert np.array_equal(model, expected)


def test_longer_vector_is_not_truncated() -> None:
    with pytest.raises(ValueError, match="broadcast"):
        weighted_mean([draw(MIN_SIZE), draw(MIN_SIZE + BLOCK_SIZE)])


@pytest.mark.parametrize(("name", "momentum"), OPTIMISERS)
def test_large_model_is_updated_like_a_small_sample_of_it(name: str, momentum: float) -> None:
    model, *gradients = draw(4, LARGE)
    sample = model[::-101].copy()
    large, small = make_optimiser(name, momentum), make_optimiser(name, momentum)
    for gradient in gradients:
        small.step(sample, gradient[::-101], 0.1, raw=True)
        large.step(model, large.regularise(model, gradient, in_place=True), 0.1)
    assert np.array_equal(model[::-101], sample)


@pytest.mark.parametrize(("name", "momentum"), OPTIMISERS)
def test_step_allocates_only_the_state_that_it_needs(name: str, momentum: float) -> None:
    model, gradient = draw(2, LARGE)
    num_vectors = 2 if "adam" in name else int(momentum > 0)
    tracemalloc.start()
    try:
        make_optimiser(name, momentum).step(model, gradient, 0.1)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < (num_vectors + 0.5) * model.nbytes
