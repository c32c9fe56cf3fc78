"""Modes, statistics, pixels, samplers and buffers behave as in a plain PyTorch loop, or are refused."""

import math
import os
import random
from dataclasses import replace

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn import functional
from torch.utils.data import (
    BatchSampler,
    DataLoader,
    RandomSampler,
    Sampler,
    SubsetRandomSampler,
    WeightedRandomSampler,
    default_collate,
)

from testbed.engines.preflight import require_algorithms
from testbed.engines.sim.trial import trial
from testbed.errors import UserError
from testbed.node.algorithm_loader import load_algorithm
from testbed.spec.run import Compute, Workload
from testbed.usercode.loader import import_file
from testbed.workload.backends.buffer_checks import find_trained_buffer
from testbed.workload.checks import describe_workload
from testbed.workload.datasets.user.samplers import apply_sampler
from testbed.workload.objective import Objective
from testbed.workload.partition.calibration import allocate_batches
from testbed.workload.seeding import get_step_seed
from testbed.workload.steps.buffers import Buffers
from tests.support.custom_workload import make_run, score
from tests.support.heterogeneous import build_random_star

NUM_MODELS = int(os.environ.get("GENERATED_MODELS", "6"))
SOURCE = f"""
import random
from functools import partial

import numpy as np
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, TensorDataset, WeightedRandomSampler


def draw(size, shift=0.0):
    inputs = torch.randn(size, 4, generator=torch.Generator().manual_seed(size))
    return TensorDataset(inputs + shift, (inputs[:, 0] > 1).long())


def features():
    return draw(400), draw(40)


def balanced():
    train, test = features()
    labels = train.tensors[1]
    return DataLoader(train, sampler=WeightedRandomSampler(1 / labels.bincount()[labels], 400)), test


def scanners():
    return {{"train": {{"w1": draw(900), "w2": draw(100, 10.0)}}, "test": draw(40)}}


def generate(seed):
    choose = random.Random(seed).choice
    torch.manual_seed(seed)
    blocks = []
    for _ in range(2):
        block = nn.Sequential(nn.Linear(4, 4), choose([nn.Identity, nn.BatchNorm1d])(4), nn.Dropout(choose([0, 0.3])))
        block.requires_grad_(choose([True, False]))
        choose([nn.Identity(), nn.Identity(), block, block[1]]).eval()
        blocks += [block, nn.Tanh()]
    return nn.Sequential(*blocks, nn.Linear(4, 2))


globals().update({{f"model_{{seed}}": partial(generate, seed) for seed in range({NUM_MODELS})}})


def normed():
    return nn.Sequential(nn.BatchNorm1d(4).requires_grad_(False), nn.Linear(4, 2))


class FreezesInForward(nn.Sequential):
    def __init__(self):
        super().__init__(nn.BatchNorm1d(4), nn.Linear(4, 2))
        self[0].running_mean += 3

    def forward(self, inputs):
        if self.training:
            self[0].eval()
        return super().forward(inputs)


def pixels():
    images = np.random.default_rng(0).integers(256, size=(60, 2, 2), dtype=np.uint8)
    labels = np.arange(60) % 2
    train = {{"train_inputs": images[:40], "train_labels": labels[:40]}}
    return train | {{"test_inputs": images[40:], "test_labels": labels[40:]}}


class Divides(nn.Linear):
    def __init__(self):
        super().__init__(4, 2)
        self.mean = nn.Parameter(torch.tensor(100.0), requires_grad=False)

    def forward(self, images):
        assert images.ndim == 3
        return F.linear((images.to(self.weight) - self.mean).flatten(1) / 255, self.weight, self.bias)


class Convolves(nn.Conv2d):
    def __init__(self):
        super().__init__(1, 2, 2)

    def forward(self, images):
        return super().forward(images / 255).flatten(1)


class Casts(nn.Linear):
    def __init__(self):
        super().__init__(4, 2)

    def forward(self, images):
        return super().forward(images.float().flatten(1))


def flat():
    return nn.Sequential(nn.Flatten(), nn.LazyLinear(2))


def scaling_step(model, batch):
    logits = model(batch[0] / 255)
    return F.cross_entropy(logits, batch[1]), logits, batch[1]


class Stateful(nn.Linear):
    kind = "mean"

    def __init__(self):
        super().__init__(4, 2)
        self.register_buffer("steps", torch.zeros((), dtype=torch.long))
        self.register_buffer("state", torch.zeros(4))
        self.register_buffer("volatile", torch.zeros(4), persistent=False)
        self.register_buffer("cache", torch.ones(0, 1), persistent=False)
        self.is_new = True

    @torch.no_grad()
    def update(self, inputs):
        self.steps += 1
        if self.kind in ("mean", "log") or (self.kind == "periodic" and self.steps % 100 == 0):
            self.state.lerp_(inputs.mean(0), 0.01)
        if self.kind == "once" and self.is_new:
            self.is_new = False
            self.state += inputs.mean(0)
        if self.kind == "volatile":
            self.volatile = self.volatile + inputs.mean(0)
        if self.kind == "teacher":
            self.state.lerp_(self.weight[0], 0.01)

    def forward(self, inputs):
        if self.training:
            self.update(inputs)
        if len(self.cache) < len(inputs):
            self.cache = torch.ones(len(inputs), 1)
        if self.kind == "warm_up" and self.steps > 500:
            inputs = 2 * inputs
        if self.kind != "log" and not (self.kind == "teacher" and self.training):
            inputs = inputs - self.state - self.volatile
        return super().forward(F.dropout(inputs, 0.1, self.training)) * self.cache[: len(inputs)]


def instance_norm():
    norm = nn.InstanceNorm1d(1, track_running_stats=True)
    return nn.Sequential(nn.Unflatten(1, (1, 4)), norm, nn.Flatten(), nn.Linear(4, 2))


def spectral():
    return nn.utils.parametrizations.spectral_norm(nn.Linear(4, 2))
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    path = tmp_path_factory.mktemp("plain")
    (path / "user.py").write_text(SOURCE)
    return path


def make_workload(directory, data, model, **settings):
    return Workload(
        f"{directory}/user.py:{data}", f"{directory}/user.py:{model}", **{"batch_size": 8, "lr": 0.1} | settings
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(NUM_MODELS))
def test_generated_model_trains_as_in_a_plain_loop_on_any_network(directory, seed):
    choose = random.Random(-seed).choice
    schedule, get_factor = choose(
        [
            ({"lr_cosine": 160}, lambda samples: 0.01 + 0.99 * math.cos(math.pi / 2 * samples / 160) ** 2),
            ({"lr_warm_up": 96}, lambda samples: min(1, 0.1 + 0.9 * samples / 96)),
            ({"lr_drops": ((40, 0.1),)}, lambda samples: 0.1 if samples >= 40 else 1),
        ]
    )
    workload = make_workload(directory, choose(["features", "balanced"]), f"model_{seed}", **schedule)
    name, hyper, rounds = choose([("fedavg", {"local_steps": 4}, 3), ("ssgd", {}, 12), ("allreduce", {}, 12)])
    kind = load_algorithm(name)

    def run(network, slowdown):
        result = trial(
            kind, kind.Hyper(**hyper), workload=workload, network=network, compute=Compute(0.02, slowdown=slowdown),
            horizon=0.4 * rounds + 1,
        )  # fmt: skip
        return result.objective, next(item.model for item in result.snapshots if item.version == rounds)

    objective, model = run(build_random_star(1, seed), (1,))
    user = import_file(directory / "user.py")
    net = user.generate(seed)
    optimiser = torch.optim.SGD(net.parameters(), 0.1)
    scheduler = torch.optim.lr_scheduler.LambdaLR(optimiser, lambda step: get_factor(8 * step))
    samples = user.draw(400)
    for step in range(12):
        torch.manual_seed(get_step_seed(1, 0, 8 * step))
        inputs, labels = default_collate([samples[index] for index in objective._batches[0][step]])
        optimiser.zero_grad()
        functional.cross_entropy(net(inputs), labels).backward()
        optimiser.step()
        scheduler.step()
    expected = nn.utils.parameters_to_vector(p for p in net.parameters() if p.requires_grad)
    np.testing.assert_allclose(model, expected.detach(), rtol=0, atol=1e-5)
    for key, value in objective.export_state(model).items():  # statistics move in both or in neither
        if "running_mean" in key:
            assert value.any() == net.state_dict()[key].any()

    first, second = (
        run(build_random_star(3, 2 * seed + i), slowdown)[1] for i, slowdown in enumerate([(1, 1, 3), (2, 1, 1)])
    )
    np.testing.assert_allclose(first, second, rtol=0, atol=1e-6)


@pytest.mark.parametrize(
    ("algorithm", "weighting", "batch_size", "mean", "variance"),
    [
        ("fedavg", "", 32, 1, 1),
        ("fedavg", "", 2, 1, 1),
        ("fedavg", "", 512, 1, 1),
        ("fedavg", "equal", 32, 5, 1),
        ("dpsgd", "samples", 32, 5, 1),
        ("centralised", "", 32, 1, 10),
    ],
)
def test_statistics_are_the_mean_of_the_workers(directory, algorithm, weighting, batch_size, mean, variance):
    """Nine tenths of the samples are standard normal, and the others are shifted by 10."""
    network = {"preset": "star", "workers": 2, "links": {"bandwidth": "20 Mbit/s", "rtt": "20 ms"}}
    run = make_run(directory, network=network, data=":scanners", model=":normed", batch_size=batch_size)
    config = replace(run.algorithm, name=algorithm, hyper={})
    objective = Objective.from_run(replace(run, algorithm=config, workload=replace(run.workload, weighting=weighting)))
    means, variances = objective.recalibrate(objective.initial)
    assert means.mean().item() == pytest.approx(mean, abs=0.15)
    assert variances.mean().item() == pytest.approx(variance, rel=0.15)
    assert objective._torch_net.module[0].momentum == 0.1


@pytest.mark.parametrize("weights", [[1] * 1000, [1] * 124, [10_000] + [10] * 999, [10_000, 1, 1]])
@pytest.mark.parametrize("batch_size", [2, 32, 256])
def test_batches_represent_all_workers_at_a_bounded_cost(weights, batch_size):
    allocation = allocate_batches(weights, 1000, batch_size)
    assert sum(count for _, count, _ in allocation) < 130
    assert sum(weight for *_, weight in allocation) == pytest.approx(1)
    for group in (range(0, len(weights), 2), range(len(weights) // 2)):
        share = sum(weights[index] for index in group) / sum(weights)
        assert sum(weight for index, _, weight in allocation if index in group) == pytest.approx(share, abs=0.1)


def test_layer_that_the_forward_pass_freezes_keeps_its_statistics(directory):
    objective = Objective.from_run(make_run(directory, model=":FreezesInForward"))
    model, _ = objective.train(objective.initial, 0, 0, 2)
    assert objective.export_state(model)["0.running_mean"].tolist() == [3] * 4


class Pretrained(nn.Sequential):
    from_pretrained = None


@pytest.mark.parametrize(
    ("prepare", "keeps_modes", "is_training"),
    [
        (lambda net: net.eval(), False, True),
        (lambda net: net.eval(), True, False),
        (lambda net: net[0].requires_grad_(False), False, True),
        (lambda net: net[0][1].eval(), False, False),
        (lambda net: net[0].eval(), False, True),
        (lambda net: net[0].eval().requires_grad_(False), False, False),
        (lambda net: net[0].eval(), True, False),
    ],
)
def test_modes_outlast_an_evaluation(prepare, keeps_modes, is_training):
    net = nn.Sequential(Pretrained(nn.Linear(2, 2), nn.Sequential(nn.BatchNorm1d(2), nn.Dropout())), nn.Linear(2, 2))
    prepare(net)
    buffers = Buffers(net, keeps_modes=keeps_modes)
    with buffers.evaluation_mode():
        assert not any(module.training for module in net.modules())
    assert net.training
    assert [layer.training for layer in net[0][1]] == [is_training] * 2
    assert len(buffers.norms) == is_training


@pytest.mark.parametrize(
    ("settings", "shape"),
    [
        ({"model": ":Divides"}, (2, 2)),
        ({"model": ":Convolves"}, (1, 2, 2)),
        ({"model": ":flat", "training_step": ":scaling_step"}, (2, 2)),
        ({"model": ":Convolves", "normalise": True}, None),
        ({"model": ":Casts"}, None),
        ({"model": ":flat"}, None),
    ],
    ids=str,
)
def test_only_a_model_that_scales_its_pixels_gets_them_unchanged(directory, settings, shape):
    run = make_run(directory, data=":pixels", metrics=["train_loss"], **settings)
    objective = Objective.from_run(run)
    images = import_file(directory / "user.py").pixels()["train_inputs"]
    inputs, _ = objective.reader.read_train(np.arange(40))
    assert ("scales its uint8 images" in " ".join(describe_workload(run))) == bool(shape)
    assert (objective.reader.normalisation is None) == bool(shape)
    if shape:
        np.testing.assert_array_equal(inputs, images.reshape(40, *shape), strict=True)
    else:
        np.testing.assert_allclose(inputs.ravel(), ((images - images.mean()) / images.std()).ravel(), atol=1e-3)
    assert score(objective).metrics["train_loss"] == pytest.approx(objective.gradient(objective.initial, 0, 0, 40)[1])


@pytest.mark.parametrize("is_pooled", [False, True])
def test_each_worker_draws_from_its_own_shard_by_the_weights(directory, is_pooled):
    objective = Objective(make_workload(directory, "balanced", "normed"), workers=2, seed=1)
    if is_pooled:
        objective.pool_data(0)
    for shard, sampler in zip(objective.parts, objective._batches, strict=True):
        labels = objective.data.train_labels
        own = labels if is_pooled else labels[shard]
        positive, negative = (np.sum(own == label) / np.sum(labels == label) for label in (1, 0))
        drawn = sampler.take(0, 4000)
        assert labels[drawn].mean() == pytest.approx(positive / (positive + negative), abs=0.03)
        assert set(drawn) <= set(shard) or is_pooled


class Drawn(Sampler):
    def __init__(self, draw):
        self.draw = draw

    def __iter__(self):
        return iter(self.draw())


def repeat_forever(draw):
    while True:
        yield from draw()


def make_buckets(size):
    order = torch.randperm(size)
    batches = (batch for bucket in range(3) for batch in order[order % 3 == bucket].split(8))
    return [batch.tolist() for batch in batches if len(batch) == 8]


@pytest.mark.parametrize("size", [100, 3000])
def test_sampler_that_changes_only_the_order_is_harmless(size):
    data = range(size)
    for options in (
        {"shuffle": True, "drop_last": True, "batch_size": 32},
        {"sampler": RandomSampler(data, replacement=True, num_samples=7)},
        {"sampler": SubsetRandomSampler(data)},
        {"sampler": WeightedRandomSampler([2.0] * size, 9)},
        {"sampler": WeightedRandomSampler(range(1, size + 1), size, replacement=False)},
        {"sampler": Drawn(lambda: torch.randint(size, (size,)).tolist())},
        {"sampler": Drawn(lambda: repeat_forever(lambda: torch.randint(size, (size,)).tolist()))},
        {"batch_sampler": Drawn(lambda: make_buckets(size))},
        {"batch_sampler": Drawn(BatchSampler(RandomSampler(data), 32, drop_last=True).__iter__)},
    ):
        assert apply_sampler(DataLoader(data, **options), "train", is_training=True) == (data, None)


@pytest.mark.parametrize("size", [100, 1000])
def test_sampler_with_hidden_weights_is_refused(size):
    weights = torch.where(torch.arange(size) % 4 == 0, 3.0, 1.0)

    def draw():
        return torch.multinomial(weights, size, replacement=True).tolist()

    for sampler in (
        draw,
        lambda: repeat_forever(draw),
        lambda: torch.randint(size // 2, (size,)).tolist()[: size // 4],
    ):
        with pytest.raises(ValueError, match="Drawn draws some samples of train more often than others"):
            apply_sampler(DataLoader(range(size), sampler=Drawn(sampler)), "train", is_training=True)
    with pytest.raises(ValueError, match="the sampler of test has weights"):
        apply_sampler(DataLoader(range(size), sampler=WeightedRandomSampler(weights, 9)), "test", is_training=False)


def test_sampler_that_is_seeded_by_its_epoch_is_tried_on_several():
    class Seeded(Drawn):
        epoch = 0

        def __init__(self, weights):
            self.weights = weights

        def set_epoch(self, epoch):
            self.epoch = epoch

        def __iter__(self):
            generator = torch.Generator().manual_seed(self.epoch)
            return iter(torch.multinomial(self.weights, 1000, replacement=True, generator=generator).tolist())

    data = range(1000)
    assert apply_sampler(DataLoader(data, sampler=Seeded(torch.ones(1000))), "train", is_training=True) == (data, None)
    with pytest.raises(ValueError, match="Seeded draws some samples"):
        apply_sampler(DataLoader(data, sampler=Seeded(torch.arange(1000.0) % 4 + 1)), "train", is_training=True)


def test_weights_without_replacement_give_the_samplers_frequencies():
    sampler = WeightedRandomSampler([20.0] * 50 + [1.0] * 450 + [0.0], 100, replacement=False)
    dataset, weights = apply_sampler(DataLoader(range(501), sampler=sampler), "train", is_training=True)
    torch.manual_seed(0)
    drawn = np.concatenate([list(sampler) for _ in range(200)])
    assert len(dataset) == 500
    assert weights[:50].sum() / weights.sum() == pytest.approx(np.mean(drawn < 50), abs=0.01)


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("mean", "state"),
        ("once", "state"),
        ("teacher", "state"),
        ("periodic", "state"),
        ("volatile", "volatile"),
        ("warm_up", "steps"),
        ("count", ""),
        ("log", ""),
    ],
)
def test_only_a_buffer_that_changes_the_outputs_is_found(directory, monkeypatch, kind, name):
    objective = Objective(make_workload(directory, "features", "Stateful"), workers=1, seed=1)
    monkeypatch.setattr(type(objective._torch_net.module), "kind", kind)
    del objective._torch_net
    assert type(objective._torch_net.module).kind == kind
    assert find_trained_buffer(objective._torch_net, objective.reader) == name


def test_model_is_refused_by_the_name_of_its_buffer(directory):
    with pytest.raises(UserError, match='model: training updates the buffer "state"'):
        require_algorithms([make_run(directory, model=":Stateful")])
    require_algorithms([make_run(directory, model=model) for model in (":spectral", ":instance_norm", ":normed")])
