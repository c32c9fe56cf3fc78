"""Tests that custom models, datasets, losses and metrics behave as they do in plain PyTorch."""

import re
from dataclasses import replace

import numpy as np
import pytest
import torch
from sklearn.metrics import f1_score, roc_auc_score
from torch.nn import functional
from torch.utils.data import default_collate

from testbed.spec.metric import METRICS
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.sections.target import parse_target_option
from testbed.usercode.errors import UserCodeError
from testbed.usercode.loader import import_file
from testbed.workload.checks import describe_workload
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.datasets.user.checksums import compute_checksums
from testbed.workload.objective import Objective
from testbed.workload.partition.class_counts import count_classes
from testbed.workload.seeding import get_step_seed
from tests.support.custom_workload import SITES, make_run, score

MARGIN = {"function": "./user.py:margin", "direction": "max"}


@pytest.fixture(autouse=True)
def private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def load_plain(tmp_path, objective, factory, model=None):
    """Return the user's module, and their network with the exported weights in evaluation mode."""
    user = import_file(tmp_path / "user.py")
    function = getattr(user, factory)
    net = function(get_dataset_info(objective.workload.data)) if factory in ("linear", "segmenter") else function()
    net.load_state_dict(objective.export_state(objective.initial if model is None else model))
    return user, net.eval()


def get_test_set(arrays):
    return torch.tensor(arrays["test_inputs"]), torch.tensor(arrays["test_labels"])


def test_one_worker_matches_plain_loop(tmp_path):
    run = make_run(tmp_path, data=":augmented", model=":dropout", loss=":focal", momentum=0.9, weight_decay=0.01)
    objective = Objective.from_run(run)
    assert objective.dimension == 8 * 9 + 2 * 9  # the frozen layer is not in the vector
    user, net = load_plain(tmp_path, objective, "dropout")
    train, test = user.augmented()
    optimiser = torch.optim.SGD([p for p in net.train().parameters() if p.requires_grad], 0.1, 0.9, weight_decay=0.01)
    for step in range(20):
        torch.manual_seed(seed := get_step_seed(run.seed, 0, 8 * step))
        np.random.seed(seed)
        inputs, labels = default_collate([train[int(index)] for index in objective._batches[0][step]])
        optimiser.zero_grad()
        user.focal(net(inputs), labels).backward()
        optimiser.step()
    model, _ = objective.train(objective.initial, 0, 0, 20)
    assert np.abs(model - objective.initial).max() > 0.1
    for name, tensor in objective.export_state(model).items():
        torch.testing.assert_close(tensor, net.state_dict()[name], atol=1e-6, rtol=1e-5)
    inputs, labels = default_collate([test[index] for index in range(40)])
    row, logits = score(objective, model), net.eval()(inputs)
    assert row.loss == pytest.approx(user.focal(logits, labels).item(), rel=1e-5)
    assert row.accuracy == pytest.approx((logits.argmax(1) == labels).float().mean().item())


@pytest.mark.exhaustive
@pytest.mark.parametrize("model", [":dropout", ":spectral", ":Counting"])
def test_step_is_independent_of_earlier_jobs(tmp_path, model):
    run = make_run(tmp_path, network=SITES, data=":randomly_split", model=model)
    fresh, used = Objective.from_run(run), Objective.from_run(run)
    used.train(used.initial, 2, 0, 3)
    score(used)
    expected = fresh.gradient(fresh.initial, 1, 8)[0]
    assert np.array_equal(used.gradient(used.initial, 1, 8)[0], expected)


@pytest.mark.exhaustive
def test_dropout_differs_by_worker_and_step():
    assert len({get_step_seed(seed, rank, start) for seed in (1, 2) for rank in (0, 1) for start in (0, 1)}) == 8


@pytest.mark.exhaustive
@pytest.mark.parametrize("factory", ["norm_in_eval_mode", "norm_kept_by_train"])
def test_frozen_batch_norm_keeps_statistics(tmp_path, factory):
    objective = Objective.from_run(make_run(tmp_path, model=f":{factory}"))
    model, _ = objective.train(objective.initial, 0, 0, 3)
    row = score(objective, model)
    user, net = load_plain(tmp_path, objective, factory, model)
    assert net[1].running_mean.tolist() == [3] * 4
    inputs, labels = get_test_set(user.features())
    assert row.loss == pytest.approx(functional.cross_entropy(net(inputs), labels).item(), rel=1e-5)


@pytest.mark.exhaustive
def test_causal_model_with_tied_weights_and_padding(tmp_path):
    objective = Objective.from_run(make_run(tmp_path, {"perplexity": 2}, data=":sentences", model=":Causal"))
    assert objective.dimension == 7 * 3
    model, _ = objective.train(objective.initial, 0, 0, 5)
    user, net = load_plain(tmp_path, objective, "Causal", model)
    batch = user.pad(user.sentences()[1].dataset)
    output, following = net(batch["input_ids"], batch["labels"]), batch["labels"][:, 1:]
    row = score(objective, model)
    assert row.loss == pytest.approx(output["loss"].item(), rel=1e-5)
    hits = (output["logits"][:, :-1].argmax(2) == following)[following != -100]
    assert row.accuracy == pytest.approx(hits.float().mean().item())


@pytest.mark.exhaustive
def test_masks_with_ignored_pixels(tmp_path):
    run = make_run(tmp_path, {"dice": 0.9}, data=":masks", model=":segmenter", ignore_index=255)
    objective = Objective.from_run(run)
    user, net = load_plain(tmp_path, objective, "segmenter")
    inputs, masks = get_test_set(user.masks())
    row, logits, valid = score(objective), net(inputs), masks != 255
    assert logits.shape[1] == 3
    assert row.loss == pytest.approx(functional.cross_entropy(logits, masks, ignore_index=255).item(), rel=1e-5)
    dice = f1_score(masks[valid], logits.argmax(1)[valid], labels=[1, 2], average="macro")
    assert row.metrics == {"dice": pytest.approx(dice)}


@pytest.mark.exhaustive
def test_multi_label(tmp_path):
    objective = Objective.from_run(make_run(tmp_path, data=":multi_label", metrics=["auc", "f1"]))
    user, net = load_plain(tmp_path, objective, "linear")
    inputs, labels = get_test_set(user.multi_label())
    row, logits = score(objective), net(inputs).detach()
    assert row.loss == pytest.approx(functional.binary_cross_entropy_with_logits(logits, labels.float()).item())
    expected = {"auc": roc_auc_score(labels, logits), "f1": f1_score(labels, logits > 0, average="macro")}
    assert row.metrics == pytest.approx(expected)


@pytest.mark.exhaustive
def test_probabilities_are_thresholded_at_one_half(tmp_path):
    objective = Objective.from_run(make_run(tmp_path, "80%", model=":probability", loss=":bce"))
    model, _ = objective.train(objective.initial, 0, 0, 30)
    user, net = load_plain(tmp_path, objective, "probability", model)
    inputs, labels = get_test_set(user.features())
    assert score(objective, model).accuracy == pytest.approx(((net(inputs) > 0.5) == labels).float().mean().item())


@pytest.mark.exhaustive
def test_custom_metric_as_target(tmp_path):
    run = make_run(tmp_path, {"margin": -4.5}, model="softmax", metrics=["auc", MARGIN])
    metric, objective = METRICS[run.horizon.metric], Objective.from_run(run)
    user, net = load_plain(tmp_path, objective, "linear")
    inputs, labels = get_test_set(user.features())
    logits = net(inputs).detach()
    expected = {"auc": roc_auc_score(labels, logits[:, 1] - logits[:, 0]), "margin": user.margin(logits, labels).item()}
    assert score(objective).metrics == pytest.approx(expected)
    assert metric.meets_target(-4, run.horizon.target, 0) and not metric.meets_target(-5, run.horizon.target, 0)
    assert parse_target_option("margin -3", "loss", run.workload.metrics) == (run.horizon.metric, -3)
    assert parse_target_option("f1: 0.5", "loss") == parse_target_option("50%", "f1") == ("f1", 0.5)


@pytest.mark.exhaustive
def test_large_dataset_is_read_lazily(tmp_path):
    objective = Objective.from_run(make_run(tmp_path, data=":large"))
    objective.train(objective.initial, 0, 0, 5)
    assert len(import_file(tmp_path / "user.py").READS) == 32 + 2 + 5 * 8  # checksums, the probe and five batches
    assert sum(file.stat().st_size for file in (tmp_path / "cache").rglob("*.npy")) < 6 * 100_000  # indices only


UNLIKE_SPLITS = """
import torch

def load():
    train = [(torch.randn(3, 8), {train_label}) for i in range(50)]
    test = [(torch.randn(3, {test_length}), {test_label}) for i in range(45)]
    return dict(train=torch.utils.data.Subset(train, range(50)), test=torch.utils.data.Subset(test, range(45)))

def build():
    return torch.nn.Sequential(torch.nn.Conv1d(3, 2, 1), torch.nn.AdaptiveAvgPool1d(1), torch.nn.Flatten())
"""


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("train_label", "test_label", "test_length"),
    [("i % 2", "torch.tensor(i % 2)", 8), ("i % 2", "i % 2", 12), ("'ab'[i % 2]", "'ab'[i % 2]", 12)],
)
def test_training_and_test_samples_need_not_form_a_batch(tmp_path, train_label, test_label, test_length):
    source = UNLIKE_SPLITS.format(train_label=train_label, test_label=test_label, test_length=test_length)
    (tmp_path / "unlike.py").write_text(source)
    objective = Objective.from_run(make_run(tmp_path, data="./unlike.py:load", model="./unlike.py:build"))
    model, _ = objective.train(objective.initial, 0, 0, 2)
    assert np.abs(model - objective.initial).max() > 0
    assert score(objective, np.zeros_like(model)).loss == pytest.approx(np.log(2))


@pytest.mark.exhaustive
@pytest.mark.parametrize("position", [0, 1])
def test_checksums_report_an_unreadable_sample(position):
    batches = []

    def read(indices):
        batches.append(indices)
        if batches[0][position] in indices:
            raise UserCodeError("corrupt image")
        return indices, indices

    with pytest.raises(UserCodeError, match="corrupt image"):
        compute_checksums(read, 50_000)


@pytest.mark.exhaustive
def test_lazy_dataset_is_scanned_for_label_skew(tmp_path):
    run = make_run(tmp_path, network=SITES, data=":medium", partition={"classes": 1})
    labels = [import_file(tmp_path / "user.py").Noisy(400)[index][1] for index in range(400)]
    assert all(len({labels[index] for index in part}) == 1 for part in Objective.from_run(run).parts)
    assert sum(row["samples"] for row in count_classes(run) if row["label"]) == sum(labels)


@pytest.mark.exhaustive
def test_datasets_stay_at_their_sites(tmp_path):
    run = make_run(tmp_path, network=SITES, data=":per_site", metrics=[MARGIN])
    for seed in range(4):
        parts = dict(zip(run.network.workers, Objective.from_run(replace(run, seed=seed)).parts, strict=True))
        assert parts["w2"].tolist() == list(range(10))
        assert len(parts["w1"]) == 15 and sorted([*parts["w1"], *parts["w3"]]) == list(range(10, 40))
    objective = Objective.from_run(run)
    user, net = load_plain(tmp_path, objective, "linear")
    inputs, labels = default_collate([user.Noisy(5)[index] for index in range(5)])
    in_lima = score(objective).worker_metrics[run.network.workers.index("w2")]
    assert in_lima["margin"] == pytest.approx(user.margin(net(inputs), labels).item())


@pytest.mark.exhaustive
def test_normalisation_is_reported_and_optional(tmp_path):
    assert "divided by 255 and standardised" in " ".join(describe_workload(make_run(tmp_path, data=":pixels")))
    run = make_run(tmp_path, data=":pixels", normalise=False)
    inputs, _ = Objective.from_run(run).reader.read_test(0, 40)
    assert np.array_equal(inputs, import_file(tmp_path / "user.py").pixels()["test_inputs"])
    assert "normalised" not in " ".join(describe_workload(run))


@pytest.mark.exhaustive
def test_checkpoint_reproduces_plain_score(tmp_path):
    make_run(tmp_path)
    user = import_file(tmp_path / "user.py")
    net = user.pretrained().eval()
    torch.save({"epoch": 3, "model": torch.nn.DataParallel(net).state_dict()}, tmp_path / "start.pt")
    objective = Objective.from_run(make_run(tmp_path, model=":normed", checkpoint="start.pt"))
    inputs, labels = get_test_set(user.features())
    assert score(objective).loss == pytest.approx(functional.cross_entropy(net(inputs), labels).item(), rel=1e-5)
    with pytest.raises(SpecError, match=r'workload.checkpoint: .*has no "0.weight" and 8 more'):
        make_run(tmp_path, model=":spectral", checkpoint="start.pt")


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"loss": ":detached"}, "the loss does not depend on the trainable parameters"),
        ({"loss": ":broken"}, "computing the loss failed with ZeroDivisionError"),
        ({"loss": "mse"}, "workload.loss: mse does not apply to outputs of shape (2, 2)"),
        ({"metrics": ["./user.py:margin"]}, "a custom metric needs a direction"),
        ({"metrics": [{**MARGIN, "function": "./user.py:broken"}]}, "computing the metric failed with ZeroDivision"),
        ({"metrics": [{**MARGIN, "name": "time"}]}, '"time" is a standard column'),
        ({"target": {"margin": 1}}, "Custom metrics must be listed in workload.metrics"),
        ({"target": {"rmse": 1}}, "rmse applies to regression"),
        ({"data": ":masks", "model": ":segmenter"}, 'set "ignore_index: 255"'),
        ({"data": ":augmented", "normalise": True}, "use a transform in the dataset"),
        (
            {
                "data": ":per_site",
                "network": {"preset": "star", "workers": 3, "links": {"bandwidth": "1 Mbit/s", "rtt": "1 ms"}},
            },
            "worker w3 at site site3 has no data",
        ),
        ({"checkpoint": "user.py"}, "write it with torch.save(model.state_dict()"),
    ],
)
def test_rejects_invalid_workload(tmp_path, settings, message):
    with pytest.raises(SpecError, match=re.escape(message)):
        make_run(tmp_path, **settings)
