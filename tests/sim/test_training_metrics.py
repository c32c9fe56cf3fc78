"""Tests for `train_loss` and `train_accuracy`, against a plain PyTorch evaluation of the saved model."""

import runpy

import numpy as np
import pytest
import torch

import testbed as tb
from testbed.errors import UserError
from testbed.workload.checks import find_workload_caveats
from testbed.workload.datasets.base import Dataset
from testbed.workload.objective import Objective
from testbed.workload.training_sample import select_training_sample
from tests.support.cli import call_without_report

CODE = """
import torch
from torch import nn
from torch.utils.data import DataLoader, Dataset, TensorDataset, default_collate


class Points(Dataset):
    def __init__(self, count, seed, transform):
        self.inputs = torch.randn(count, 6, generator=torch.Generator().manual_seed(seed))
        self.targets = self.inputs[:, :3].argmax(dim=1)
        self.transform = transform

    def __len__(self):
        return len(self.targets)

    def __getitem__(self, index):
        return self.transform(self.inputs[index]), self.targets[index]


def add_noise(samples):
    inputs, targets = default_collate(samples)
    return inputs + 0.3 * torch.randn_like(inputs), targets


def load():
    train = Points(240, 1, lambda x: 2 * x + 0.5 * torch.randn(6))
    return {"train": DataLoader(train, batch_size=8, collate_fn=add_noise), "test": Points(60, 2, lambda x: 2 * x)}


def load_alike():
    return Points(240, 1, lambda x: x + torch.randn(6)), Points(60, 2, lambda x: x)


def load_unlike():
    train, test = load_alike()
    return train, TensorDataset(test.inputs, test.targets)


def build():
    return nn.Sequential(nn.Linear(6, 16), nn.BatchNorm1d(16), nn.ReLU(), nn.Dropout(0.3), nn.Linear(16, 3))


class Noisy(nn.Linear):
    def __init__(self):
        super().__init__(6, 3)
        self.generator = torch.Generator().manual_seed(0)

    def forward(self, inputs):
        return super().forward(inputs + 0.1 * torch.randn(inputs.shape, generator=self.generator))


def train_loss(outputs, targets):
    return len(targets)
"""
CUSTOM = "data: ./own.py:load, model: ./own.py:build, weight_decay: 0.01, flip_labels: 1, save_model: true"
DIGITS = "data: digits, model: softmax"
BOTH = "metrics: [accuracy, train_loss, train_accuracy]"


def run(directory, workload, horizon="", rest="algorithms: [fedavg]", name="own"):
    (directory / "own.py").write_text(CODE)
    file = directory / f"{name}.yaml"
    file.write_text(f"""
network: {{preset: star, workers: 3, links: {{bandwidth: 20 Mbit/s, rtt: 20 ms}}}}
workload: {{batch_size: 8, lr: 0.05, partition: {{quantity: 1.0}}, {workload}}}
compute: {{step: 20 ms}}
horizon: {{time: 1 s, evaluate_every: 0.25 s, {horizon}}}
engine: sim
{rest}
""")
    return call_without_report(tb.run, file, results=directory / "results")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("weighting", "evaluation"), [("weighting: samples", ""), ("weighting: equal", "evaluation: adaptive")]
)
def test_equals_plain_pytorch_and_changes_no_weights(tmp_path, weighting, evaluation):
    horizon, algorithms = f"target: 99%, {evaluation}", "algorithms: [fedavg, adpsgd, centralised]"
    results = run(tmp_path, f"{CUSTOM}, {BOTH}, {weighting}", horizon, algorithms)
    without = run(tmp_path, f"{CUSTOM}, {weighting}", horizon, algorithms, name="without")
    assert "train_loss" not in without.metrics

    code = runpy.run_path(str(tmp_path / "own.py"))
    data = code["load"]()["train"].dataset
    parts = Objective.from_run(results.records.specs["fedavg", 1]).parts if "equal" in weighting else [np.arange(240)]
    rows = results.models.merge(results.metrics, on=["algorithm", "seed", "node", "time", "version"])
    assert len(rows) == 3
    for row in rows.itertuples():
        state = results.state_dict(row.algorithm)
        torch.testing.assert_close(state, without.state_dict(row.algorithm), rtol=0, atol=0)
        model = code["build"]().eval()
        model.load_state_dict(state)
        outputs = model(2 * data.inputs).detach()
        losses = torch.nn.functional.cross_entropy(outputs, data.targets, reduction="none").numpy()
        correct = (outputs.argmax(dim=1) == data.targets).numpy()
        assert row.train_loss == pytest.approx(np.mean([losses[part].mean() for part in parts]), rel=1e-5)
        assert row.train_accuracy == pytest.approx(np.mean([correct[part].mean() for part in parts]))


@pytest.mark.slow
def test_measuring_does_not_advance_the_models_generator(tmp_path):
    workload = CUSTOM.replace("build", "Noisy")
    results, without = run(tmp_path, f"{workload}, {BOTH}"), run(tmp_path, workload, name="without")
    torch.testing.assert_close(results.state_dict(), without.state_dict(), rtol=0, atol=0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("loader", "metrics", "is_noted"), [("unlike", BOTH, True), ("unlike", "", False), ("alike", BOTH, False)]
)
def test_augmentation_that_remains_is_noted(tmp_path, loader, metrics, is_noted):
    results = run(tmp_path, f"data: ./own.py:load_{loader}, model: ./own.py:build, {metrics}")
    caveats = find_workload_caveats(results.records.specs["fedavg", 1])
    assert any(caveat.text.startswith("workload.metrics") for caveat in caveats) == is_noted


@pytest.mark.slow
def test_own_metric_of_that_name_keeps_its_meaning(tmp_path):
    metrics = "metrics: [{function: ./own.py:train_loss, direction: min}]"
    results = run(tmp_path, f"{CUSTOM}, {metrics}", "target: {train_loss: 1}")
    assert set(results.metrics["train_loss"]) == {60}
    with pytest.raises(UserError, match='defines "train_loss"'):
        run(tmp_path, f"{CUSTOM}, {metrics}", "target: {Train_Loss: 1}")


@pytest.mark.parametrize("evaluation", ["", "evaluation: adaptive"])
def test_run_stops_at_a_training_target(tmp_path, evaluation):
    horizon = f"target: {{train_loss: 1.5}}, until_target: true, {evaluation}"
    results = run(tmp_path, DIGITS, horizon, "algorithms: [{fedavg: {local_steps: 5}}]")
    *earlier, last = results.metrics.sort_values("time").itertuples()
    assert min(row.train_loss for row in earlier) > 1.5 >= last.train_loss
    assert results.runs["time_to_target"].tolist() == [last.time]
    assert "training loss 1.5" in results.answer
    with pytest.raises(UserError, match=r'add "train_accuracy" to workload\.metrics'):
        results.with_target("train_accuracy 50%")


def make_data(num_train, num_test):
    labels = (np.arange(num_train) % 4 == 0).astype(np.uint8)
    return Dataset(np.arange(num_train), labels, np.arange(num_test), np.zeros(num_test, np.uint8))


@pytest.mark.parametrize(("num_test", "size"), [(100, 500), (1000, 2000), (3000, 3000), (9000, 8000)])
def test_sample_has_only_workers_rows_and_ignores_their_partition(num_test, size):
    data, kept = make_data(10_000, num_test), np.arange(2000, 10_000)
    first, second = (select_training_sample(data, np.split(kept, [cut]), "").data for cut in (10, 5000))
    assert len(set(first.test_inputs)) == size and first.test_inputs.min() >= 2000
    assert first.test_labels.sum() == size / 4
    assert np.array_equal(first.test_inputs, second.test_inputs)


def test_equal_weights_give_a_small_worker_its_share():
    parts = np.split(np.arange(10_000), [50, 2000])
    sample = select_training_sample(make_data(10_000, 100), parts, "equal")
    owners = np.searchsorted([50, 2000], sample.data.test_inputs, "right")
    assert np.bincount(owners).tolist() == [50, 225, 225]
    assert sample.average([np.mean(owners[block] == 0) for block in sample.blocks]) == pytest.approx(1 / 3)
