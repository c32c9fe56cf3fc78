"""A sample keeps its label, whatever its batch does. The reference is a plain loop over the uncollated samples."""

import numpy as np
import pytest
import torch

from testbed.usercode.loader import import_file
from testbed.workload.datasets.registry import (
    get_dataset_digest,
    get_dataset_info,
    get_inputs_digest,
    get_partition_info,
)
from testbed.workload.datasets.user.refresh import refresh_custom
from testbed.workload.objective import Objective
from tests.support.custom_workload import make_run

STAR = {"preset": "star", "workers": 4, "links": {"bandwidth": "20 Mbit/s", "rtt": "20 ms"}}
SOURCE = """
import random
import numpy as np
import torch
from torch.nn import functional as F
from torch.utils.data import DataLoader, default_collate

def make(size):
    generator = torch.Generator().manual_seed(size)
    labels = torch.randint(4, (size,), generator=generator)
    inputs = torch.eye(4)[labels] * (labels[:, None] + 1) / 2 + torch.randn(size, 4, generator=generator)
    return list(zip(inputs, labels.tolist()))

def build():
    return torch.nn.Linear(4, 4)

def keep(samples): return samples
def sort(samples): return sorted(samples, key=lambda sample: float(sample[0][0]))
def reverse(samples): return samples[::-1]
def shuffle(samples): return random.sample(samples, len(samples))

def plain(x, y): return x, y
def squeeze(x, y): return x.squeeze(), y[:, None].squeeze()
def one_hot(x, y): return x, F.one_hot(y, 4).float()
def as_dict(x, y): return {"input": x, "labels": y}
def positions(x, y): return x, torch.arange(len(y)) % 4
def noise(x, y): return x, torch.where(torch.rand(len(y)) < 0.1, 0, y)

def even(x, y):
    assert len(y) % 2 == 0
    return x, y

def mixup(x, y, smoothing=0.0):
    y, weight = F.one_hot(y, 4) * (1 - smoothing) + smoothing / 4, random.random()
    return weight * x + (1 - weight) * x.flip(0), weight * y + (1 - weight) * y.flip(0)

def smooth_even_mixup(x, y): return mixup(*even(x, y), smoothing=0.1)
def occasional_mixup(x, y): return mixup(x, y) if random.random() < 0.5 else (x, y)

def loader(size, order, finish, encodes=False):
    def collate(samples):
        if encodes:
            samples = [(x, "abcd".index(name)) for name, x in samples]
        return finish(*default_collate(order(samples)))
    samples = [("abcd"[y], x) for x, y in make(size)] if encodes else make(size)
    return DataLoader(samples, collate_fn=collate)

class Flipped(torch.utils.data.Dataset):
    def __init__(self, samples, rng, rate):
        self.samples, self.rng, self.rate = samples, rng, rate
    def __len__(self):
        return len(self.samples)
    def __getitem__(self, index):
        x, y = self.samples[index]
        return x.flip(0) if self.rng.random() < self.rate else x, y

def autocast_step(model, batch):
    with torch.autocast("cpu", dtype=torch.bfloat16):
        logits = model(batch[0])
    return F.cross_entropy(logits, batch[1]), logits, batch[1]
"""
ORDERS = ("keep", "sort", "reverse", "shuffle")
FINISHES = ("plain", "squeeze", "one_hot", "as_dict", "even", "mixup", "smooth_even_mixup", "occasional_mixup")


def write_loader(directory, result):
    (directory / "user.py").write_text(f"{SOURCE}\ndef load():\n    return {result}\n")
    return f"{directory}/user.py:load"


def build_run(directory, **workload):
    return make_run(directory, "90%", STAR, data=":load", model=":build", **workload)


def score_identity(objective):
    """Score the model that predicts the position of the largest input."""
    model = np.concatenate([np.eye(4).ravel(), np.zeros(4)]).astype(np.float32)
    return objective.compute_scores(objective.evaluate(model, 0, len(objective.data.test_labels)))


def loop(samples):
    losses = [float(torch.nn.functional.cross_entropy(x, torch.tensor(y))) for x, y in samples]
    return np.mean(losses), np.mean([int(x.argmax()) == y for x, y in samples])


def generate_cases():
    rng = np.random.default_rng(0)
    for index, finish in enumerate(FINISHES):
        for order in ORDERS:
            sizes = int(rng.choice([65, 96, 273, 303])), int(rng.choice([49, 64, 75, 289]))
            marks = () if order == ORDERS[(index + 1) % 4] else pytest.mark.exhaustive
            yield pytest.param(order, finish, *sizes, bool(rng.integers(2)), marks=marks)


@pytest.mark.parametrize(("order", "finish", "num_train", "num_test", "encodes"), list(generate_cases()))
@pytest.mark.slow
def test_classes_and_scores_equal_a_plain_loop(tmp_path, order, finish, num_train, num_test, encodes):
    test_finish = "plain" if "mixup" in finish else finish
    train, test = f"{num_train}, {order}, {finish}", f"{num_test}, {order}, {test_finish}"
    write_loader(tmp_path, f"loader({train}, {encodes}), loader({test}, {encodes})")
    run = build_run(tmp_path, partition={"classes": 1})
    objective = Objective.from_run(run)
    train, test = map(import_file(tmp_path / "user.py").make, (num_train, num_test))

    scores = score_identity(objective)
    assert (scores.loss, scores.accuracy) == pytest.approx(loop(test))
    for shard, own_scores in zip(objective.parts, scores.by_worker, strict=True):
        (label,) = {train[index][1] for index in shard}
        assert own_scores == pytest.approx(loop([sample for sample in test if sample[1] == label]))
    assert np.isfinite(objective.train(objective.initial, 0, 0, 4)[1])


def test_groups_and_given_labels_survive_sorting(tmp_path):
    splits = "train=loader(300, sort, even), test=loader(60, sort, even)"
    groups = "train_groups=np.arange(300) % 4, test_groups=np.arange(60) // 3 % 4"
    write_loader(tmp_path, f"dict({splits}, {groups}, train_labels=[y for _, y in make(300)])")
    objective = Objective.from_run(build_run(tmp_path, partition="natural"))
    test = import_file(tmp_path / "user.py").make(60)
    for shard, scores in zip(objective.parts, score_identity(objective).by_worker, strict=True):
        (group,) = set(shard % 4)
        assert scores == pytest.approx(loop([test[index] for index in range(60) if index // 3 % 4 == group]))


@pytest.mark.parametrize("finish", ["positions", "noise"])
def test_labels_that_belong_to_no_sample_are_read_as_they_come(tmp_path, finish):
    name = write_loader(tmp_path, f"loader(200, keep, {finish}), make(32)")
    assert not get_dataset_info(name).mixed_splits


@pytest.mark.slow
def test_sorting_is_noticed_if_a_class_is_rare(tmp_path):
    samples = "[(x, int(index == 7)) for index, (x, _) in enumerate(make(2000))]"
    name = write_loader(tmp_path, f"DataLoader({samples}, collate_fn=lambda s: default_collate(sort(s))), make(32)")
    assert np.flatnonzero(get_partition_info(name, {"classes": 1}).load().train_labels).tolist() == [7]


def test_step_with_autocast_is_scored(tmp_path):
    write_loader(tmp_path, "make(64), make(200)")
    objective = Objective.from_run(build_run(tmp_path, training_step=":autocast_step"))
    scores = score_identity(objective)
    assert (scores.loss, scores.accuracy) == pytest.approx(loop(import_file(tmp_path / "user.py").make(200)), abs=0.02)


@pytest.mark.parametrize("rate", [0, 0.5])
def test_note_says_whether_held_out_samples_are_augmented(tmp_path, rate):
    (note,) = get_dataset_info(write_loader(tmp_path, f"Flipped(make(100), random, {rate})")).notes
    assert ("random transforms" in note) == bool(rate)


@pytest.mark.slow
def test_unseeded_transform_keeps_its_digest_until_the_code_or_the_data_changes(tmp_path):
    def inspect(rate, comment=""):
        samples = f"[(x * np.load('{tmp_path}/scale.npy').item(), y) for x, y in make(200)]"
        name = write_loader(tmp_path, f"Flipped({samples}, np.random.default_rng(), {rate}), make(32)  # {comment}")
        refresh_custom(name)
        assert "private RNG" in get_dataset_info(name).notes[0]
        return get_dataset_digest(name), get_inputs_digest(name)

    np.save(tmp_path / "scale.npy", 1.0)
    first = inspect(0.1)
    assert inspect(0.1, "a comment") == first != inspect(0.5)
    np.save(tmp_path / "scale.npy", 2.0)
    assert inspect(0.1) != first
