"""Tests that the task is inferred from the labels and containers that people use, and is scored as they would."""

import itertools
import json
import random
import re

import numpy as np
import pandas as pd
import pytest
import torch
from sklearn import metrics
from torch import nn
from torch.nn import functional

from testbed.runner.reporting.stored_runs import compare_directory
from testbed.spec.parsing.diagnostics import SpecError
from testbed.workload.checks import describe_workload
from testbed.workload.metrics import compute_auc
from testbed.workload.objective import Objective
from testbed.workload.task import score_majority
from tests.support.cli import run_cli, run_without_report
from tests.support.custom_workload import SITES, make_run, make_sections, score
from tests.support.planned_warnings import list_workload_warnings

pytestmark = pytest.mark.exhaustive

SOURCE = """
from pathlib import Path
import numpy as np
import torch
from torch import nn
from torch.utils.data import *

def read():
    with np.load(Path(__file__).parent / "data.npz") as file:
        return file["x"], file["y"]

def whole():
    x, y = read()
    return list(zip(x, y.tolist())) if y.dtype.kind == "U" else TensorDataset(torch.tensor(x), torch.tensor(y))

def arrays():
    x, y = read()
    return dict(train_inputs=x[:-40], train_labels=y[:-40], test_inputs=x[-40:], test_labels=y[-40:])

def subsets():
    data = whole()
    return Subset(data, range(len(data) - 40)), Subset(data, range(len(data) - 40, len(data)))

def samplers():
    train, test = subsets()
    return {
        "train": DataLoader(train.dataset, 7, sampler=SubsetRandomSampler(train.indices)),
        "test": DataLoader(test.dataset, batch_sampler=BatchSampler(test.indices, 3, False)),
    }

def distributed():
    train, test = subsets()
    sites = {site: DataLoader(train, sampler=DistributedSampler(train, 2, rank)) for rank, site in enumerate("ab")}
    return {"train": sites, "test": ConcatDataset([Subset(test, range(15)), Subset(test, range(15, 40))])}

def dicts():
    return tuple(Subset([{"input": x, "label": y} for x, y in part], range(len(part))) for part in subsets())

def reused():
    data = whole()
    return DataLoader(data, shuffle=True), DataLoader(data, sampler=range(40))

def copied():
    return subsets()[0], Subset(whole(), [*range(10), *range(-30, 0)])

class Folder(Dataset):
    def __init__(self, classes):
        self.class_to_idx = {name: index for index, name in enumerate(classes)}
        self.targets = [index % len(classes) for index in range(300)]
        kinds = torch.tensor([["ant", "bee", "fly"].index(classes[target].strip().lower()) for target in self.targets])
        self.inputs = nn.functional.one_hot(kinds, 4) + 0.1 * torch.randn(300, 4)

    def __len__(self):
        return 300

    def __getitem__(self, index):
        return self.inputs[index], self.targets[index]

class Wrapper(Dataset):
    def __init__(self, subset):
        self.subset = subset

    def __len__(self):
        return len(self.subset)

    def __getitem__(self, index):
        return self.subset[index]

class Augmented(Wrapper):
    def __init__(self, noise):
        self.data, self.subset, self.transform = *read(), lambda x: x + noise * np.float32(np.random.rand())

    def __getitem__(self, index):
        return self.transform(self.data[index]), self.subset[index]

def loaded_twice():
    return Subset(Augmented(1), range(100)), Subset(Augmented(0), range(80, 120))

def wrapped_folders():
    listed = Folder(["ant", "fly"])
    listed.classes = list(vars(listed).pop("class_to_idx"))
    return ConcatDataset([Wrapper(Subset(Folder(["bee", "fly"]), range(50))), listed]), Folder(["ant", "bee", "fly"])

def folders():
    lima, val = random_split(Folder(["Fly ", "bee"]), [200, 100])
    train = {"oslo": ConcatDataset([Folder(["ant", "fly"]), Folder(["bee"])]), "lima": lima}
    return {"train": train, "val": val, "test": Folder(["ant", "bee", "fly"])}

def transformed_folders():
    test = Folder(["bee", "fly"])
    test.targets = [label + 1 for label in test.targets]
    return Folder(["ant", "bee", "fly"]), test

def soft_loss(outputs, targets):
    return -(targets * outputs.log_softmax(1)).sum(1).mean()

def hinge(outputs, targets):
    return (1 - outputs[:, 0] * targets).clamp(min=0).mean()

def shifted(outputs, targets):
    return nn.functional.cross_entropy(outputs, targets - 1)

def one(): return nn.Linear(4, 1)
def two(): return nn.Linear(4, 2)
def three(): return nn.Linear(4, 3)
def four(): return nn.Linear(4, 4)
def conv(): return nn.Conv2d(4, 3, 1)
"""
OUTPUTS = {"one": 1, "two": 2, "three": 3, "four": 4, "conv": 3}
CE, BCE = "torch.nn:CrossEntropyLoss", "torch.nn:BCEWithLogitsLoss"
NAMES = np.array(["ant", "bee", "fly"])


def one_hot(classes, dtype=np.float32):
    return np.eye(3, dtype=dtype)[classes]


def smooth(classes):
    return 0.7 * one_hot(classes) + 0.1


ENCODINGS = {
    "indices": (3, lambda c: c, {"three": ["", "cross_entropy", CE]}),
    "names": (3, NAMES.__getitem__, {"three": ["", CE]}),
    "from one": (3, lambda c: c + 1, {"three": ["", CE, ":shifted"], "four": [""]}),
    "one-hot": (3, one_hot, {"three": ["", CE, BCE, "mse", "binary_cross_entropy", ":soft_loss"]}),
    "integer one-hot": (3, lambda c: one_hot(c, np.int64), {"three": ["", CE]}),
    "boolean one-hot": (3, lambda c: one_hot(c, bool), {"three": ["", CE]}),
    "soft": (3, smooth, {"three": ["cross_entropy", CE]}),
    "binary": (2, lambda c: c, {"one": ["", "binary_cross_entropy"], "two": [""]}),
    "boolean": (2, lambda c: c.astype(bool), {"one": [""], "two": [""]}),
    "float column": (2, lambda c: c[:, None].astype(np.float32), {"one": ["", BCE, "torch.nn:MSELoss"]}),
    "signed": (2, lambda c: 2 * c - 1, {"one": ["", BCE, ":hinge"], "two": ["", CE]}),
    "float signs": (2, lambda c: np.float32(2 * c - 1), {"one": ["", ":hinge"], "two": [""]}),
    "one and two": (2, lambda c: c + 1, {"one": [""], "two": [""]}),
    "masks": (3, lambda c: c, {"conv": ["", CE]}),
    "one-hot masks": (3, lambda c: np.moveaxis(one_hot(c), -1, 1), {"conv": ["", CE]}),
    "channels-last masks": (3, lambda c: one_hot(c, np.uint8), {"conv": ["", CE]}),
}
"""Number of classes, encoder, and the losses that apply to each model."""
CONTAINERS = ("arrays", "subsets", "samplers", "distributed", "dicts")
TASKS = [
    (name, *pair)
    for name, (*_, models) in ENCODINGS.items()
    for m in models
    for pair in itertools.product([m], models[m])
]


@pytest.fixture(autouse=True)
def private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "user.py").write_text(SOURCE)


def write_data(directory, encode, num_classes=3, size=120, pixels=(), seed=0):
    """Save noisy, imbalanced data, and return the inputs and their classes."""
    rng = np.random.default_rng(seed)
    inputs = rng.normal(size=(size, 4, *pixels)).astype(np.float32)
    logits = inputs[:, :num_classes] + rng.normal(size=(size, num_classes, *pixels))
    logits[:, 1] += 0.7
    np.savez(directory / "data.npz", x=inputs, y=encode(logits.argmax(1)))
    return inputs, logits.argmax(1)


def train(run, net):
    """Train, load the exported model into `net`, and return the reported evaluation."""
    objective = Objective.from_run(run)
    model, _ = objective.train(objective.initial, 0, 0, 12)
    net.load_state_dict(objective.export_state(model))
    return score(objective, model)


def compute_loss(loss, logits, classes, is_soft):
    """Return the loss of `logits` that have one output per class, or one for two classes."""
    if logits.shape[1] == 1:
        outputs, labels = logits[:, 0], classes.float()
        if loss == ":hinge":
            return functional.relu(1 - outputs * (2 * labels - 1)).mean()
        return (functional.mse_loss if "MSE" in loss else functional.binary_cross_entropy_with_logits)(outputs, labels)
    if loss in ("mse", "binary_cross_entropy", BCE):
        function = functional.mse_loss if loss == "mse" else functional.binary_cross_entropy_with_logits
        return function(logits, torch.tensor(one_hot(classes)))
    return functional.cross_entropy(logits, classes, label_smoothing=0.3 if is_soft else 0)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in (1, 2))])
@pytest.mark.parametrize(("encoding", "model", "loss"), TASKS)
@pytest.mark.usefixtures("unconfined")
def test_plain_pytorch_reproduces_the_scores(tmp_path, encoding, model, loss, seed):
    rng = random.Random(f"{encoding}{model}{loss}{seed}")
    (num_classes, encode, _), container, size = ENCODINGS[encoding], rng.choice(CONTAINERS), rng.choice([100, 340])
    pixels = (5, 6) if model == "conv" else ()
    inputs, classes = write_data(tmp_path, encode, num_classes, size, pixels, rng.randrange(2**32))
    settings = {"loss": loss} if loss else {}
    if (positive := rng.choice([None, None, 0, 1])) is not None:
        is_label = encoding in ("names", "from one", "signed", "float signs", "one and two")
        settings["positive_class"] = str(encode(np.array(positive))).removesuffix(".0") if is_label else positive
    run = make_run(tmp_path, "99%", data=f":{container}", model=f":{model}", metrics=["f1", "dice", "auc"], **settings)
    net = nn.Conv2d(4, 3, 1) if pixels else nn.Linear(4, OUTPUTS[model])
    row, offset = train(run, net), int(model == "four")
    logits, expected = net(torch.tensor(inputs[-40:])).detach(), classes[-40:].ravel() + offset
    plain_loss = compute_loss(loss, logits, torch.tensor(classes[-40:] + offset), encoding == "soft")
    assert row.loss == pytest.approx(plain_loss.item(), rel=1e-4)
    logits = logits.movedim(1, -1).flatten(0, -2).double()
    if model == "one":
        logits = torch.cat([torch.full_like(logits, 0.5 if "MSE" in loss else 0), logits], 1)
    predicted, probabilities = logits.argmax(1).numpy(), logits.softmax(1).numpy()
    assert row.accuracy == pytest.approx(metrics.accuracy_score(expected, predicted))
    scored = (
        [positive + offset] if positive is not None else [1] if num_classes == 2 else np.union1d(expected, predicted)
    )
    foreground = [label for label in scored if label or positive == 0]
    aucs = [metrics.roc_auc_score(expected == c, probabilities[:, c]) for c in scored if c in expected]
    f1, dice = (metrics.f1_score(expected, predicted, labels=c, average="macro") for c in (scored, foreground))
    # The order of two nearly equal probabilities depends on how the processor rounds the logits.
    gaps = [np.subtract.outer(*(probabilities[rows, c] for rows in (expected == c, expected != c))) for c in scored]
    near_ties = np.mean([np.mean((abs(gap) < 1e-7) & (gap != 0)) for gap in gaps if gap.size])
    auc = pytest.approx(np.mean(aucs), abs=near_ties + 1e-6 * np.mean(aucs))
    assert row.metrics == {"f1": pytest.approx(f1), "dice": pytest.approx(dice), "auc": auc}
    assert describe_workload(run)[0] == f"data: {size - 40} training and 40 test samples"
    assert not any("also occur" in warning for warning in list_workload_warnings(run))
    if size == 100:  # every label is inspected
        constant = np.full_like(expected, np.bincount(classes[:-40].ravel()).argmax() + offset)
        baseline = score_majority(run.workload)
        assert baseline["accuracy"] == pytest.approx(metrics.accuracy_score(expected, constant))
        labels = [label for label in scored if label in expected]
        assert baseline["f1"] == pytest.approx(metrics.f1_score(expected, constant, labels=labels, average="macro"))


def with_gaps(classes):
    return one_hot(classes) * (np.arange(len(classes)) % 5 > 0)[:, None]


@pytest.mark.parametrize(
    ("encode", "settings", "message"),
    [
        (smooth, {}, 'if they are class probabilities, add "task: classification"'),
        (with_gaps, {}, 'some are all zeros; set "task: classification"'),
        (lambda c: 1 - one_hot(c), {"loss": CE}, "needs one class per sample or pixel"),
        (lambda c: 1 - one_hot(c), {"task": "classification"}, "do not have one class each"),
        (lambda c: c, {"task": "multi_label"}, "multi_label needs a 0 or 1 for each label"),
        (lambda c: np.where(c, 1, -1), {"ignore_index": -1}, "would drop one of the classes"),
        (NAMES.__getitem__, {"positive_class": "cat"}, '"cat" is not a class; choose one of ant, bee, fly'),
    ],
)
def test_asks_about_ambiguous_or_contradictory_task(tmp_path, encode, settings, message):
    write_data(tmp_path, encode)
    with pytest.raises(SpecError, match=re.escape(message)):
        make_run(tmp_path, "80%", data=":arrays", model=":three", **settings)


@pytest.mark.parametrize("container", ["arrays", "subsets"])
def test_task_key_decides(tmp_path, container):
    inputs, classes = write_data(tmp_path, with_gaps)
    labels, net = with_gaps(classes)[-40:], nn.Linear(4, 3)
    for task in ("classification", "multi_label", "regression"):
        row = train(make_run(tmp_path, data=f":{container}", model=":three", task=task), net)
        logits = net(torch.tensor(inputs[-40:])).detach().numpy()
        expected = {
            "classification": (logits.argmax(1) == classes[-40:])[labels.any(1)].mean(),
            "multi_label": ((logits > 0) == labels).mean(),
        }
        assert row.accuracy == pytest.approx(expected.get(task))


@pytest.mark.parametrize("model", ["softmax", ":two"])
def test_float_array_of_signs_has_two_classes(tmp_path, model):
    _, classes = write_data(tmp_path, lambda c: 2.0 * c - 1, 2)
    run = make_run(tmp_path, "80%", data=":arrays", model=model)
    objective = Objective.from_run(run)
    assert score(objective, 0 * objective.initial).accuracy == pytest.approx(np.mean(classes[-40:] == 0))
    assert score_majority(run.workload)["accuracy"] == pytest.approx(np.mean(classes[-40:] == 1))


def test_soft_binary_labels_are_cut_at_one_half(tmp_path):
    inputs, classes = write_data(tmp_path, lambda c: 0.2 + 0.7 * c, 2)
    net = nn.Linear(4, 1)
    row = train(make_run(tmp_path, data=":arrays", model=":one", loss="binary_cross_entropy"), net)
    assert row.accuracy == pytest.approx(np.mean((net(torch.tensor(inputs[-40:])) > 0).numpy()[:, 0] == classes[-40:]))


@pytest.mark.parametrize("container", ["arrays", "subsets"])
def test_one_hot_labels_can_be_partitioned_and_flipped(tmp_path, container):
    _, classes = write_data(tmp_path, one_hot, size=340)
    settings = {"data": f":{container}", "model": "softmax", "partition": {"classes": 1}, "flip_labels": 3}
    objective = Objective.from_run(make_run(tmp_path, network=SITES, **settings))
    assert sorted(tuple(set(classes[part])) for part in objective.parts) == [(0,), (1,), (2,)]
    gradient, _ = objective.compute_gradient(0 * objective.initial, np.flatnonzero(classes == 0)[:4], flipped=True)
    assert gradient[-3:] == pytest.approx([1 / 3, 1 / 3, -2 / 3])


def test_class_folders_are_matched_by_name(tmp_path):
    run = make_run(tmp_path, network=SITES, data=":folders", model=":three", partition="iid", lr=1)
    objective = Objective.from_run(run)
    inputs, labels = objective.reader.read_train(np.arange(800))
    assert inputs.argmax(1).tolist() == labels.tolist() == objective.data.train_labels.tolist()
    inputs, labels = objective.data.read_validation(np.arange(100))
    assert inputs.argmax(1).tolist() == labels.tolist()
    assert "3 classes (in index order: ant, bee, fly)" in " ".join(describe_workload(run))
    objective = Objective.from_run(make_run(tmp_path, data=":wrapped_folders", model=":three"))
    inputs, labels = objective.reader.read_train(np.arange(350))
    assert inputs.argmax(1).tolist() == labels.tolist()
    (warning,) = list_workload_warnings(make_run(tmp_path, data=":transformed_folders", model=":three"))
    assert "cannot be matched: [ant, bee, fly] and [bee, fly]" in warning


@pytest.mark.parametrize(
    ("container", "message"),
    [
        ("reused", "40 of 40 test samples also"),
        ("copied", "10 of 40 test samples also"),
        ("loaded_twice", "20 of 40 test samples also"),
    ],
)
def test_warns_about_splits(tmp_path, container, message):
    write_data(tmp_path, lambda c: c)
    (warning,) = list_workload_warnings(make_run(tmp_path, data=f":{container}", model=":three"))
    assert message in warning


@pytest.mark.parametrize("container", ["arrays", "subsets"])
def test_tells_leaks_from_coincidence(tmp_path, container):
    rng = np.random.default_rng(0)
    noise = rng.normal(size=(120, 4))
    cases = [
        (rng.integers(3, size=(120, 4)), ""),
        (np.tile(noise[:40], (3, 1)), "40 of 40 test samples also occur"),
        (np.column_stack([noise[:, :3], rng.permutation(120)]), "inputs[:, 3] looks like a row number"),
    ]
    for index, (inputs, message) in enumerate(cases):
        (directory := tmp_path / str(index)).mkdir()
        (directory / "user.py").write_text(SOURCE)
        np.savez(directory / "data.npz", x=inputs.astype(np.float32), y=np.arange(120) % 2)
        warnings = " ".join(list_workload_warnings(make_run(directory, data=f":{container}", model=":two")))
        assert message in warnings and bool(warnings) == bool(message)


def test_commands_describe_the_task_and_keep_its_caveats(tmp_path):
    rng = np.random.default_rng(0)
    frame = pd.DataFrame(
        {"id": range(100), "x": rng.normal(size=100), "kind": np.where(np.arange(100) % 4, "ok", "fraud")}
    )
    frame.to_csv(tmp_path / "data.csv", index=False)
    test = frame.iloc[np.sort(np.random.default_rng(0).permutation(100)[:20])]
    data = {"files": "data.csv", "label": "kind", "features": ["id", "x"]}
    sections = make_sections(
        "1%",
        data=data,
        model="softmax",
        normalise=False,
        lr=1e-3,
        positive_class="Fraud",
        metrics=["auc"],
        save_model=True,
    )
    (tmp_path / "custom.yaml").write_text(json.dumps(sections))
    check = run_cli(tmp_path, "check", "custom.yaml")
    assert check.stdout.splitlines()[1:6] == [
        "data: 80 training and 20 test samples; features: id, x",
        "test set: 20% of the samples, drawn at random",
        "training samples per worker: w1 80",
        "task: classification into 2 classes (in index order: fraud, ok); labels: 0 or 1; loss: cross-entropy; "
        'metric: accuracy, auc of class "fraud"',
        f'baseline: always predicting the majority class "ok" scores {(test["kind"] == "ok").mean():.1%} accuracy',
    ]
    for text in ("majority class meets the target", "untrained model meets the target"):
        assert text in check.stderr
    assert run_without_report(tmp_path, "custom.yaml").returncode == 0
    (tmp_path / "data.csv").unlink()
    comparison = compare_directory(tmp_path / "results" / "custom")
    texts = " ".join(caveat.text for caveat in comparison.analysis.caveats)
    assert "The untrained model meets the target" in texts
    weight, bias = torch.load(next(tmp_path.rglob("final_model.pt"))).values()
    logits = functional.linear(torch.tensor(test[["id", "x"]].to_numpy(np.float32)), weight, bias)
    expected = metrics.roc_auc_score(test["kind"] == "fraud", logits[:, 0] - logits[:, 1])
    assert comparison.results.metrics["auc"].iloc[-1] == pytest.approx(expected)


def test_auc_equals_that_of_scikit_learn():
    """Stored runs were scored by scikit-learn, so even the rounding must agree."""
    rng = np.random.default_rng(0)
    for _ in range(300):
        size = rng.integers(2, 500)
        is_positive = np.append(rng.random(size - 2) < rng.random(), [True, False])
        scores = (rng.normal(size=size) + is_positive).round(rng.integers(-1, 6))
        assert compute_auc(is_positive, scores) == metrics.roc_auc_score(is_positive, scores)
