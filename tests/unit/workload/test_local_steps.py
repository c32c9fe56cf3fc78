"""Tests that a job of several steps, which takes shortcuts, equals its gradients and updates taken one at a time."""

import random
import runpy
from functools import partial

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.spec.training import TrainingTraits
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from testbed.workload.seeding import describe_global_rngs, get_step_seed
from testbed.workload.steps.criterion import Criterion, OutputError
from testbed.workload.torch_optim.handle import make_optimiser
from testbed.workload.training import NonFiniteError

pytestmark = pytest.mark.slow
CODE = """
import random
import numpy as np
import torch
from torch import nn

class Noisy(torch.utils.data.Dataset):
    def __len__(self):
        return 90

    def __getitem__(self, index):
        noise = random.random() + np.random.normal() + torch.rand(64)
        return (index / 90 + noise).reshape(1, 8, 8), index % 10

def augmented():
    return {"train": Noisy(), "test": Noisy()}

def normalised():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 9), nn.BatchNorm1d(9), nn.Dropout(0.3), nn.Linear(9, 10))

class Linear(nn.Linear):
    def __init__(self):
        super().__init__(64, 10)

    def forward(self, x):
        self.prepare()
        return super().forward(x.flatten(1).div_(2))

    def prepare(self):
        pass

class Clipped(Linear):
    def prepare(self):
        self.weight.data.clamp_(-0.13, 0.13)  # initial weights are at most 0.125

class ClippedWithoutGrad(Linear):
    @torch.no_grad()
    def prepare(self):
        self.weight.clamp_(-0.13, 0.13)

class ClippedLater(Linear):
    def prepare(self):
        if self.weight.abs().max() > 0.13:
            self.weight.data.clamp_(-0.13, 0.13)

class ClippedInBackward(Linear):
    def __init__(self):
        super().__init__()
        self.weight.register_post_accumulate_grad_hook(self.clip)

    def clip(self, weight):
        weight.data.clamp_(-0.13, 0.13)

class Binary(Linear):
    def prepare(self):
        self.weight.data = self.weight.detach().sign()

class ScaledInNumpy(Linear):
    def prepare(self):
        self.bias.detach().numpy()[:] *= 0.5

class SharedGradient(nn.Module):
    def __init__(self):
        super().__init__()
        self.first, self.second, self.unused = (nn.Parameter(torch.randn(640) / 8) for _ in range(3))
        self.scale = nn.Parameter(torch.tensor(1.0))
        self.table = nn.Embedding(3, 10, sparse=True)

    def forward(self, x):
        weight = self.first.view(64, 10) + self.second.view(64, 10)
        return self.scale * x.flatten(1) @ weight + self.table(torch.tensor([1]))
"""


@pytest.fixture(autouse=True)
def private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def make_objective(tmp_path, model, data="digits", **settings):
    file = tmp_path / "own.py"
    file.write_text(CODE)
    model, data = (f"{file}{name}" if name.startswith(":") else name for name in (model, data))
    return Objective(Workload(data=data, model=model, batch_size=8, lr=0.3, **settings), 2, 1)


@pytest.mark.parametrize(
    ("model", "settings"),
    [
        (":normalised", {}),
        (":normalised", {"data": ":augmented"}),
        (":normalised", {"momentum": 0.9, "weight_decay": 0.01}),
        (":normalised", {"clip": 0.1, "flip_labels": 1}),
        (":normalised", {"optimiser": "adam", "ignore_index": 3}),
        ("cnn", {}),
        (":Linear", {}),
        (":SharedGradient", {}),
    ],
)
def test_job_equals_single_steps(tmp_path, monkeypatch, model, settings):
    monkeypatch.setattr("testbed.workload.training.READ_AHEAD_VALUES", 5 * 8 * 64)
    objective = make_objective(tmp_path, model, **settings)
    expected = objective.initial.copy()
    optimiser = Optimiser(objective.workload, tensors=objective.tensors)
    for step in range(12):
        gradient, expected_loss = objective.gradient(expected, 1, 700 + 8 * step)
        optimiser.step(expected, gradient, 0.3)

    random.seed(5)
    rngs = describe_global_rngs()
    trained, loss = objective.train(objective.initial, 1, 700, 12)
    objective.train(objective.initial, 0, 0, 1)  # must not overwrite the result
    np.testing.assert_array_equal(trained, expected)
    assert loss == expected_loss
    assert describe_global_rngs() == rngs


@pytest.mark.parametrize("model", ["Clipped", "ClippedWithoutGrad", "ClippedLater", "Binary", "ScaledInNumpy"])
@pytest.mark.parametrize(
    ("settings", "make_reference"),
    [
        ({}, partial(torch.optim.SGD, lr=0.3)),
        ({"momentum": 0.9, "weight_decay": 0.1}, partial(torch.optim.SGD, lr=0.3, momentum=0.9, weight_decay=0.1)),
        ({"optimiser": "adadelta"}, partial(torch.optim.Adadelta, lr=0.3)),
        ({"optimiser": "adadelta", "clip": 1e6}, partial(torch.optim.Adadelta, lr=0.3)),
    ],
)
def test_job_keeps_what_the_model_writes_to_its_parameters(tmp_path, model, settings, make_reference):
    objective = make_objective(tmp_path, f":{model}", **settings)
    net = runpy.run_path(str(tmp_path / "own.py"))[model]()
    torch.nn.utils.vector_to_parameters(torch.tensor(objective.initial), net.parameters())
    optimiser = make_reference(net.parameters())
    for step in range(12):
        inputs, labels = objective.reader.read_train(objective._batches[1].take(8 * step, 8))
        optimiser.zero_grad()
        torch.nn.functional.cross_entropy(net(torch.tensor(inputs)), torch.tensor(labels).long()).backward()
        optimiser.step()

    start = objective.initial.copy()
    start.flags.writeable = False
    trained, _ = objective.train(start, 1, 0, 12)
    expected = torch.nn.utils.parameters_to_vector(net.parameters()).detach().numpy()
    np.testing.assert_allclose(trained, expected, atol=1e-5)


def test_seed_of_a_step_is_the_first_draw_of_its_stream():
    for seed, rank, offset in ((0, 0, 0), (1, 999, 70), (2**32 - 1, 0, 2**32 - 1), (1, 3, 2**32), (2**40, 3, 2**33)):
        rng = np.random.default_rng(np.random.SeedSequence(seed, spawn_key=(8, rank, offset)))
        assert get_step_seed(seed, rank, offset) == rng.integers(2**32)


def test_fused_loss_has_the_same_gradient_for_any_batch_size():
    criterion = Criterion(get_dataset_info("digits"), "", ignore_index=-100)
    generator = torch.Generator().manual_seed(0)
    for size in range(2, 300):
        logits = torch.randn(size, 10, generator=generator, requires_grad=True)
        labels = torch.randint(10, (size,), generator=generator)
        losses = criterion(logits, labels), criterion.compute_built_in(logits, labels, is_reported=False)
        assert torch.equal(*(torch.autograd.grad(loss, logits)[0] for loss in losses))


def test_failed_job_restores_the_generators(tmp_path):
    objective = make_objective(tmp_path, ":normalised")
    rngs = describe_global_rngs()
    with pytest.raises(NonFiniteError):
        objective.train(objective.initial * np.nan, 0, 0, 3)
    assert describe_global_rngs() == rngs


def test_labels_are_checked_after_the_first_batch():
    criterion = Criterion(get_dataset_info("digits"), "", ignore_index=3)
    logits = torch.log(torch.arange(1.0, 11.0) / 55).repeat(2, 1)
    for labels, probability in (([0, 0], 1 / 55), ([9, 9], 10 / 55), ([3, 1], 2 / 55)):
        assert float(criterion(logits, torch.tensor(labels))) == pytest.approx(-np.log(probability))
    for label in (10, -100):
        with pytest.raises(OutputError, match=f"a label is {label}"):
            criterion(logits, torch.tensor([0, label]))


def test_processes_may_take_turns_on_a_shared_optimiser_state(tmp_path):
    traits = TrainingTraits(state_size=30_000)
    first, second = (make_objective(tmp_path, ":Linear", optimiser="nadam", traits=traits) for _ in range(2))
    expected, _ = first.train(first.initial, 0, 0, 8)
    model, memory = first.initial, np.zeros(traits.state_size, np.float32)
    for step, objective in enumerate([first, first, first, second, first, second, second, first]):
        optimiser = make_optimiser(objective.workload, objective.tensors, memory, step)
        model, _ = objective.train(model, 0, 8 * step, 1, optimiser=optimiser)
        optimiser.store_state()
    np.testing.assert_array_equal(model, expected)


def test_numpy_model_keeps_its_gradients_with_a_pytorch_optimiser(tmp_path):
    objective = make_objective(tmp_path, "mlp", optimiser="rmsprop")
    expected, state = objective.initial.copy(), objective.initial[:0]
    for step in range(5):
        gradient, _ = objective.gradient(expected, 0, 8 * step)
        state = objective.stepper.update(state, expected, gradient, 0.3, 0)
    np.testing.assert_array_equal(objective.train(objective.initial, 0, 0, 5)[0], expected)
