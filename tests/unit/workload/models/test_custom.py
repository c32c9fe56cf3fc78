"""Tests for custom models and model-dataset compatibility checks."""

import subprocess
import sys
from pathlib import Path

import pytest
import torch  # so that models are built in this process
from torch import nn

from testbed.usercode.errors import UserCodeError
from testbed.usercode.loader import import_file
from testbed.workload.checks import check_model
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.layout import count_parameters, get_layout
from testbed.workload.models.registry import build_model

MODEL_SOURCE = """\
import torch
from torch import nn

def net(data, out=None):
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 5), nn.Linear(5, out or data.num_classes))

def narrow(data):
    return net(data, 7)

def double(data):
    return net(data).double()

def frozen(data):
    return net(data).requires_grad_(False)

def random(data):
    return nn.Sequential(net(data), nn.Dropout(0.1))

def empty(data):
    return nn.Flatten()

def nothing(data):
    net(data)

def fails(data):
    return nn.Linear(data.width, 1)

class Forward(nn.Module):
    def __init__(self, data):
        super().__init__()
        self.layer = nn.Linear(8, 10)

    def forward(self, x):
        return self.layers(x)

class Detached(Forward):
    def forward(self, x):
        return self.layer(x)[:, 0, 0].detach()
"""


@pytest.fixture
def model_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (tmp_path / "model.py").write_text(MODEL_SOURCE)
    return tmp_path / "model.py"


def test_builds_custom_model(model_file: Path) -> None:
    name = f"{model_file}:net"
    assert check_model(name, "digits") == ""
    assert count_parameters(name, "digits") == 65 * 5 + 6 * 10
    assert [tensor.shape for tensor in get_layout(name, "digits")] == [(5, 64), (5,), (10, 5), (10,)]
    assert isinstance(build_model(name, get_dataset_info("digits")), nn.Sequential)


def test_accepts_dropout(model_file: Path) -> None:
    assert check_model(f"{model_file}:random", "digits") == ""


def test_source_change_invalidates_layout(model_file: Path) -> None:
    assert count_parameters(f"{model_file}:net", "digits") == 65 * 5 + 6 * 10
    model_file.write_text(MODEL_SOURCE.replace("5", "3"))
    import_file.cache_clear()  # simulate a new process
    assert count_parameters(f"{model_file}:net", "digits") == 65 * 3 + 4 * 10


@pytest.mark.parametrize(
    ("function", "message"),
    [
        ("narrow", ":narrow: the model returns shape (2, 7) for 2 samples; expected (2, 10)"),
        (
            "double",
            ':double: the model has a parameter "1.weight" with dtype torch.float64; call .float() on the module',
        ),
        (
            "frozen",
            ":frozen: the model has only frozen parameters; call requires_grad_(True) on the layers to train",
        ),
        ("empty", ":empty: the model has no parameters; add a trainable layer"),
        ("nothing", ":nothing: returns None; expected a torch.nn.Module"),
        (
            "fails",
            ":26: building the model failed with AttributeError: 'DatasetInfo' object has no attribute 'width'",
        ),
        (
            "Forward",
            ":34: running the model failed with AttributeError: 'Forward' object has no attribute 'layers'; "
            'did you mean "layer"?',
        ),
        (
            "Detached",
            ":Detached: the model returns logits that do not require grad; "
            "compute them from the parameters, without detach or no_grad",
        ),
    ],
)
def test_rejects_invalid_model(model_file: Path, function: str, message: str) -> None:
    state = torch.get_rng_state()
    assert check_model(f"{model_file}:{function}", "digits") == f"{model_file}{message}"
    assert torch.equal(state, torch.get_rng_state())
    assert not list(model_file.parent.glob("wan-testbed/layouts/*"))


@pytest.mark.exhaustive
def test_subprocess_reports_same_error(model_file: Path) -> None:
    code = f"import sys; from testbed.workload.checks import {check_model.__name__} as check;"
    code += "print(check(*sys.argv[1:]), 'torch' in sys.modules)"
    command = [sys.executable, "-c", code, f"{model_file}:nothing", "digits"]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert output == f"{model_file}:nothing: returns None; expected a torch.nn.Module False\n"


@pytest.mark.parametrize(
    ("model", "data", "message"),
    [
        ("cnn", "shakespeare", "cnn expects images, but shakespeare contains text; use lstm, transformer."),
        ("lenet", "linear", "lenet expects images, but linear contains numbers; use softmax, mlp."),
        ("lenet", "digits", ""),
        ("mlp", "linear", ""),
    ],
)
def test_builtin_model_checks_modality(model: str, data: str, message: str) -> None:
    assert check_model(model, data) == message


def test_rejects_small_images() -> None:
    assert check_model("mobilenet", "digits").startswith(
        "mobilenet needs images of at least 16 x 16, but digits has 8 x 8;"
    )


def test_rejects_missing_package(model_file: Path) -> None:
    with pytest.raises(UserCodeError, match="no module named nowhere"):
        get_layout("nowhere.models:net", "digits")
