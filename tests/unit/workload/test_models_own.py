"""Whether a model can learn a data set is said in one sentence, also of a model of the user's own."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import torch  # so that models are built in this process
from torch import nn

from testbed.spec.user_code import CannotUse, module_of_file
from testbed.workload.datasets.registry import source
from testbed.workload.layout import dimension, model_fault, tensors
from testbed.workload.models.registry import build

FILE = """\
import torch
from torch import nn

def net(data, out=None):
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 5), nn.Linear(5, out or data.classes))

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

class Cut(Forward):
    def forward(self, x):
        return self.layer(x)[:, 0, 0].detach()
"""


@pytest.fixture
def mine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (tmp_path / "mine.py").write_text(FILE)
    return tmp_path / "mine.py"


def test_a_function_is_as_good_as_a_name(mine: Path) -> None:
    name = f"{mine}:net"
    assert model_fault(name, "digits") == ""
    assert dimension(name, "digits") == 65 * 5 + 6 * 10
    assert [tensor.shape for tensor in tensors(name, "digits")] == [(5, 64), (5,), (10, 5), (10,)]
    assert isinstance(build(name, source("digits")), nn.Sequential)


def test_a_changed_file_is_another_model(mine: Path) -> None:
    assert dimension(f"{mine}:net", "digits") == 65 * 5 + 6 * 10
    mine.write_text(FILE.replace("5", "3"))
    module_of_file.cache_clear()  # a new process has run no file yet
    assert dimension(f"{mine}:net", "digits") == 65 * 3 + 4 * 10


@pytest.mark.parametrize(
    ("function", "said"),
    [
        ("narrow", ":narrow: the model returns 2 x 7 scores for 2 samples; it should return 2 x 10"),
        ("double", ':double: the model has a parameter "1.weight" of torch.float64; call .float() on the module'),
        (
            "frozen",
            ':frozen: the model has a parameter "1.weight" that does not require a gradient; '
            "make it a buffer, which is not exchanged",
        ),
        (
            "random",
            ":random: the model draws random numbers, so runs would not be reproducible; set dropout to 0",
        ),
        ("empty", ":empty: the model has no parameters, so there is nothing to learn; add a layer that has some"),
        ("nothing", ":nothing: returns nothing, not a torch.nn.Module; return the module"),
        (
            "fails",
            ":26: building the model fails with AttributeError: 'Source' object has no attribute 'width'; correct it",
        ),
        (
            "Forward",
            ":34: running the model fails with AttributeError: 'Forward' object has no attribute 'layers'; "
            'did you mean "layer"?',
        ),
        (
            "Cut",
            ":Cut: the model returns scores that have no gradient; "
            "compute them from its parameters, without detach or no_grad",
        ),
    ],
)
def test_what_is_wrong_is_one_sentence(mine: Path, function: str, said: str) -> None:
    state = torch.get_rng_state()
    assert model_fault(f"{mine}:{function}", "digits") == f"{mine}{said}"
    assert torch.equal(state, torch.get_rng_state())
    assert not list(mine.parent.glob("wan-testbed/layouts/*"))


def test_the_other_process_says_the_same(mine: Path) -> None:
    code = "import sys; from testbed.workload.layout import model_fault as fault;"
    code += "print(fault(*sys.argv[1:]), 'torch' in sys.modules)"
    command = [sys.executable, "-c", code, f"{mine}:nothing", "digits"]
    told = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert told == f"{mine}:nothing: returns nothing, not a torch.nn.Module; return the module False\n"


@pytest.mark.parametrize(
    ("model", "data", "said"),
    [
        ("cnn", "shakespeare", "cnn takes images, and shakespeare is text; use lstm, transformer."),
        ("lenet", "linear", "lenet takes images, and linear is numbers; use softmax, mlp."),
        ("lenet", "digits", ""),
        ("mlp", "linear", ""),
    ],
)
def test_named_models_know_what_they_take(model: str, data: str, said: str) -> None:
    assert model_fault(model, data) == said


def test_images_can_be_too_small() -> None:
    assert model_fault("mobilenet", "digits").startswith(
        "mobilenet needs images of 16 x 16 or more, and digits has 8 x 8;"
    )


def test_a_package_that_is_not_there(mine: Path) -> None:
    with pytest.raises(CannotUse, match="cannot find the module nowhere"):
        tensors("nowhere.models:net", "digits")
