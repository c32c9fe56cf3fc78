"""Tests of scores that follow from the arguments of cross-entropy, and of the cases in which they must not."""

import json

import pytest
import torch
from torch.nn import functional

from testbed.engines.inputs import describe_data
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.usercode.loader import import_file
from testbed.workload.checks import find_workload_caveats
from testbed.workload.objective import Objective
from tests.support.cli import run_without_report
from tests.support.custom_workload import make_run, make_sections, score

SOURCE = """
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import TensorDataset

TOKENS = 1 + (torch.arange(80)[:, None] + torch.arange(8)) % 5
PADDED = TOKENS * (torch.arange(8) < 2 + torch.arange(80)[:, None] % 3)

def split(x, y): return TensorDataset(x[:60], y[:60]), TensorDataset(x[60:], y[60:])
def tokens(): return split(TOKENS, TOKENS)
def padded(): return split(TOKENS, PADDED)
def table(): return nn.Embedding(6, 6)
def entropy(logits, y, **options): return F.cross_entropy(logits.flatten(0, 1), y.flatten(), **options)
def skipping(logits, y): return entropy(logits, y, ignore_index=0)
def only_loss(model, batch): return skipping(model(batch[0]), batch[1])
def summed(model, batch): return entropy(model(batch[0]), batch[1], reduction="sum")

def masked(logits, y):
    return entropy(logits, y, reduction="none")[y.flatten() > 0].mean()

def masked_by_hand(logits, y):
    return -logits.log_softmax(2).gather(2, y[..., None])[y > 0].mean()

def per_sample(logits, y):
    return torch.stack([F.cross_entropy(row[:-1], labels[1:]) for row, labels in zip(logits, y)]).mean()

def per_position(logits, y):
    return sum(F.cross_entropy(logits[:, i], y[:, i + 1]) for i in range(7)) / 7

def in_chunks(logits, y):
    chunks = zip(logits[:, :-1].flatten(0, 1).split(10), y[:, 1:].flatten().split(10))
    return sum(F.cross_entropy(*chunk, reduction="sum") for chunk in chunks) / y[:, 1:].numel()

def unshifted(logits, y): return sum(F.cross_entropy(logits[:, i], y[:, i]) for i in range(8)) / 8
def mixed(logits, y): return 0.9 * entropy(logits, y) + 0.1 * entropy(logits, y[torch.arange(len(y)) - 1])
def two_ahead(logits, y): return entropy(logits[:, :-1], y[:, 1:]) + 0.1 * entropy(logits[:, :-2], y[:, 2:])
def far_ahead(logits, y): return entropy(logits[:, :-2], y[:, 2:]) + 0.1 * entropy(logits[:, :-3], y[:, 3:])

def decoded(model, batch):
    logits = model(batch[0])
    return entropy(logits[:, :-1], batch[1][:, 1:]), logits.argmax(2), batch[1]

def shifted_by_hand(model, batch):
    logits = model(batch[0])
    return masked_by_hand(logits[:, :-1], batch[1][:, 1:]), logits, batch[1]

def held_out(model, batch):
    logits, y = model(batch[0]), batch[1]
    return entropy(logits[:, :4], y[:, :4]), logits[:, 4:], y[:, 4:]

def self_taught(model, batch):
    logits = model(batch[0])
    return entropy(logits, logits.argmax(2)), logits, batch[1]

class Attention(nn.Module):
    def __init__(self):
        super().__init__()
        self.embedding = table()
        self.encoder = nn.TransformerEncoder(nn.TransformerEncoderLayer(6, 2, 8, batch_first=True), 1)

    def forward(self, x):
        return self.encoder(self.embedding(x), src_key_padding_mask=(torch.arange(8) > 5).expand_as(x))

def step(model, batch):
    logits = model(batch[0])
    return entropy(logits, batch[1]), logits, batch[1]
"""


@pytest.fixture(autouse=True)
def user(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TESTBED_CONFINE", "0")  # its processes would take most of the time
    (tmp_path / "user.py").write_text(SOURCE)
    return import_file(tmp_path / "user.py")


def evaluate(run):
    """Return the initial evaluation, and the initial logits of each token."""
    objective = Objective.from_run(run)
    return score(objective), objective.export_state(objective.initial)["weight"]


def list_caveats(run):
    return [caveat.text for caveat in find_workload_caveats(run) if caveat.kind == "model"]


@pytest.mark.slow
def test_loss_of_a_step_is_weighted_by_the_labels_that_it_counts(tmp_path, user):
    run = make_run(tmp_path, data=":padded", model=":table", training_step=":only_loss")
    row, table = evaluate(run)
    x, y = user.padded()[1].tensors
    assert row.loss == pytest.approx(functional.cross_entropy(table[x[y > 0]], y[y > 0]).item())
    assert not list_caveats(run)


def test_loss_that_is_no_mean_gets_a_note(tmp_path):
    (note,) = list_caveats(make_run(tmp_path, data=":tokens", model=":table", training_step=":summed"))
    assert "depends on batch_size" in note


@pytest.mark.parametrize("loss", [":masked", ":masked_by_hand"])
def test_padding_that_is_masked_by_hand_gets_a_remedy(tmp_path, loss):
    settings = {"data": ":padded", "model": ":table", "loss": loss}
    (warning,) = list_caveats(make_run(tmp_path, **settings))
    assert '"ignore_index: 0"' in warning
    assert not list_caveats(make_run(tmp_path, **settings, ignore_index=0))


@pytest.mark.parametrize(
    ("step", "inputs", "labels"),
    [
        (":decoded", slice(None), slice(None)),
        (":self_taught", slice(None), slice(None)),
        (":held_out", slice(4, None), slice(4, None)),
        (":shifted_by_hand", slice(-1), slice(1, None)),
    ],
)
def test_other_predictions_take_precedence(tmp_path, user, step, inputs, labels):
    objective = Objective.from_run(make_run(tmp_path, "99%", data=":tokens", model=":table", training_step=step))
    model, _ = objective.train(objective.initial, 0, 0, 20, lr=3.0)
    x, y = user.tokens()[1].tensors
    predicted = objective.export_state(model)["weight"][x].argmax(2)
    expected = (predicted[:, inputs] == y[:, labels]).float().mean().item()
    assert score(objective, model).accuracy == pytest.approx(expected)


@pytest.mark.parametrize(
    ("loss", "shift"),
    [(":per_sample", 1), (":per_position", 1), (":in_chunks", 1), (":unshifted", 0), (":mixed", 0), (":two_ahead", 1)],
)
def test_loss_with_several_calls_is_scored_on_its_own_pairs(tmp_path, user, loss, shift):
    run = make_run(tmp_path, "99%", data=":tokens", model=":table", loss=loss)
    objective = Objective.from_run(run)
    model, _ = objective.train(objective.initial, 0, 0, 20, lr=3.0)
    x, y = user.tokens()[1].tensors
    predicted = objective.export_state(model)["weight"][x].argmax(2)
    expected = (predicted[:, : 8 - shift] == y[:, shift:]).float().mean().item()
    assert expected > 0.5
    assert score(objective, model).accuracy == pytest.approx(expected)
    assert not list_caveats(run)


def test_loss_with_several_pairings_warns(tmp_path):
    (warning,) = list_caveats(make_run(tmp_path, data=":tokens", model=":table", loss=":far_ahead"))
    assert "several times" in warning and "training_step" in warning


@pytest.mark.exhaustive
@pytest.mark.parametrize(("step", "disagrees"), [(":decoded", True), (":held_out", False)])
def test_large_disagreement_warns(tmp_path, step, disagrees):
    sections = make_sections("99%", data=":tokens", model=":table", training_step=step, lr=3)
    (tmp_path / "custom.yaml").write_text(json.dumps(sections))
    result = run_without_report(tmp_path, "custom.yaml")
    assert result.returncode == 0, result.stderr
    texts = " ".join(caveat.text for caveat in compare_directory(tmp_path / "results" / "custom").analysis.caveats)
    assert ("accuracy of 0.0%, but the arguments of its cross-entropy have 100.0%" in texts) == disagrees
    assert ("cross-entropy" in texts) == disagrees


@pytest.mark.filterwarnings("ignore:The PyTorch API of nested tensors")
@pytest.mark.slow
def test_attention_keeps_its_fast_path(tmp_path, user):
    objective = Objective.from_run(make_run(tmp_path, data=":tokens", model=":Attention", training_step=":step"))
    net = user.Attention().eval()
    net.load_state_dict(objective.export_state(objective.initial))
    with torch.no_grad():  # only the fast path returns zeros for the padding
        assert score(objective).loss == pytest.approx(user.step(net, user.tokens()[1].tensors)[0].item(), rel=1e-5)


def test_ignored_label_is_no_baseline(tmp_path):
    assert describe_data(make_run(tmp_path, data=":padded", model=":table"))["majority"]
    assert not describe_data(make_run(tmp_path, data=":padded", model=":table", loss=":skipping"))["majority"]
