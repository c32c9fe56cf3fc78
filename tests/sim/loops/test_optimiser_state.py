"""The vector API's optimiser holds no surprise for a PyTorch user."""

import numpy as np
import pytest
import torch

from testbed.api import Algorithm, ComputeError
from testbed.engines.sim.trial import trial
from tests.support.optimiser_project import read_project, write_project


def step_once(directory, keys, read, convert=lambda vector: vector):
    """Return a gradient, the change of the model, and what `read` makes of the optimiser."""
    results = []

    class OneStep(Algorithm):
        async def worker(self, node):
            model, optimiser = convert(node.initial_model()), node.optimiser()
            gradient = np.linspace(1, 2, len(model), dtype=np.float32)
            optimiser.step(model, convert(gradient.copy()), node.lr)
            results.extend([gradient, np.asarray(model) - node.initial_model(), read(optimiser)])

    write_project(directory)
    run = read_project(directory, {"data": "digits", "model": "mlp", **keys}).runs[0]
    trial(OneStep, workers=1, horizon=1, workload=run.workload)
    return results


@pytest.mark.parametrize(
    "keys",
    [{"optimizer": "adamw"}, {"optimizer": "adamw", "optimizer_options": {"amsgrad": True}}, {"optimizer": "nadam"}],
    ids=str,
)
def test_state_starts_with_both_moments(tmp_path, keys):
    gradient, _, (state, steps) = step_once(tmp_path, keys, lambda optimiser: optimiser.get_state())
    np.testing.assert_allclose(state[: 2 * len(gradient)], [*0.1 * gradient, *0.001 * gradient**2], rtol=1e-4)
    assert steps == 1


def test_state_starts_with_the_momentum(tmp_path):
    keys = {"momentum": 0.9, "optimizer_options": {"dampening": 0.5}}
    gradient, _, (state, _) = step_once(tmp_path, keys, lambda optimiser: optimiser.get_state())
    np.testing.assert_array_equal(state[: len(gradient)], gradient)


@pytest.mark.parametrize("name", ["rmsprop", "adagrad", "adamax"])
def test_another_state_can_only_be_packed(tmp_path, name):
    with pytest.raises(ComputeError, match=r"pack_state.*uses_torch"):
        step_once(tmp_path, {"optimizer": name}, lambda optimiser: optimiser.get_state())
    gradient, _, (state, _) = step_once(tmp_path, {"optimizer": name}, lambda optimiser: optimiser.pack_state())
    assert len(state) > len(gradient)


@pytest.mark.parametrize("keys", [{}, {"optimizer_options": {"foreach": False}}])
def test_step_updates_a_tensor(tmp_path, keys):
    gradient, change, _ = step_once(tmp_path, keys, lambda _: None, torch.from_numpy)
    np.testing.assert_allclose(change, -0.01 * gradient, atol=1e-7)
