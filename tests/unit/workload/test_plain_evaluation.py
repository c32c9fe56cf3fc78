"""Tests that the reported score is that of a plain evaluation of the saved model."""

import shutil
from dataclasses import replace
from types import SimpleNamespace

import pytest
import torch

from testbed.spec.parsing.diagnostics import SpecError
from testbed.usercode.errors import UserCodeError
from testbed.workload.dry_run import run_dry
from testbed.workload.objective import Objective
from tests.support import scored_workloads as user
from tests.support.custom_workload import make_run, score

pytestmark = [pytest.mark.usefixtures("unconfined"), pytest.mark.filterwarnings("ignore::DeprecationWarning")]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    shutil.copy(user.__file__, tmp_path / "user.py")


def train(run, factory):
    """Return the reported evaluation, and the saved model."""
    objective = Objective.from_run(run)
    model, _ = objective.train(objective.initial, 0, 0, 15, lr=0.5)
    net = getattr(user, factory)()
    net.load_state_dict(objective.export_state(model))
    return score(objective, model), net.eval()


@pytest.mark.parametrize(
    ("data", "model", "key", "function", "plain"),
    [
        ("tokens", "table", "training_step", "masked_language_model", user.plain_masked_tokens),
        ("tokens", "table", "loss", "shifted", user.plain_next_tokens),
        ("pixels", "segmenter", "loss", "largest_losses", user.plain_classes),
        ("points", "mlp", "loss", "smallest_losses", user.plain_classes),
        ("points", "mlp", "loss", "confident_if_any", user.plain_classes),
        ("pixels", "segmenter", "loss", "hard_pixels", user.plain_classes),
        ("pixels", "segmenter", "loss", "hard_pixels_in_numpy", user.plain_classes),
        ("tokens", "table", "loss", "shifted_by_hand", user.plain_next_tokens),
        ("tokens", "table", "loss", "shifted_twice", user.plain_next_tokens),
        ("tokens", "table", "loss", "shifted_in_thread", user.plain_next_tokens),
        pytest.param(
            "points", "compiled", "training_step", "own_loss", user.plain_classes, marks=pytest.mark.exhaustive
        ),
    ],
)
def test_accuracy(tmp_path, data, model, key, function, plain):
    run = make_run(tmp_path, "99%", data=f":{data}", model=f":{model}", **{key: f":{function}"})
    row, net = train(run, model)
    assert row.accuracy == pytest.approx(plain(net, *getattr(user, data)()[1].tensors).float().mean().item())
    assert not run_dry(run.workload).warnings


def test_denoiser_keeps_its_noise(tmp_path):
    run = make_run(tmp_path, data=":points", model=":square", training_step=":denoiser")
    row, net = train(run, "square")
    assert row.loss == pytest.approx(user.denoiser(net, user.points()[1].tensors)[0].item(), rel=1e-5)


@pytest.mark.parametrize("model", ["hooked_spectral", "parametrised_spectral"])
def test_spectral_norm_is_one(tmp_path, model):
    run = make_run(tmp_path, data=":points", model=f":{model}")
    row, net = train(run, model)
    inputs, labels = user.points()[1].tensors
    assert row.loss == pytest.approx(torch.nn.functional.cross_entropy(net(inputs), labels).item(), rel=1e-5)
    assert torch.linalg.matrix_norm(net.weight, 2).item() == pytest.approx(1, abs=0.05)


def test_shapes_decide_without_the_private_functions(tmp_path, monkeypatch):
    class Torch(SimpleNamespace):
        def __getattr__(self, name):
            return getattr(torch, name)

    run = make_run(tmp_path, "99%", data=":tokens", model=":table", loss=":shifted")
    monkeypatch.setattr("testbed.workload.steps.cross_entropy.torch", Torch(_C=SimpleNamespace(_nn=object())))
    row, net = train(run, "table")
    assert row.accuracy == pytest.approx(user.plain_next_tokens(net, *user.tokens()[1].tensors).float().mean().item())


@pytest.mark.parametrize(
    ("settings", "advice"),
    [
        ({"data": ":points", "model": ":mlp", "training_step": ":mixup"}, "model.training"),
        ({"data": ":tokens", "model": ":table", "loss": ":weighted_positions"}, "set their labels to -100"),
    ],
)
def test_doubtful_score_warns(tmp_path, settings, advice):
    (warning,) = run_dry(make_run(tmp_path, **settings).workload).warnings
    assert advice in warning


def test_no_counted_label_is_an_error(tmp_path):
    with pytest.raises(SpecError, match="every test label is ignore_index"):
        make_run(tmp_path, data=":unlabelled", model=":mlp")
    workload = make_run(tmp_path, data=":points", model=":mlp").workload
    with pytest.raises(UserCodeError, match="every test label is ignore_index"):
        score(Objective(replace(workload, data=f"{tmp_path}/user.py:unlabelled"), 1, 1))


def test_masked_language_model_is_scored_without_warnings(tmp_path):
    run = make_run(tmp_path, "99%", data=":tokens", model=":table", training_step=":masked_language_model")
    row, net = train(run, "table")
    is_correct = user.plain_masked_tokens(net, *user.tokens()[1].tensors)
    assert row.accuracy == pytest.approx(is_correct.float().mean().item())
    assert not run_dry(run.workload).warnings
