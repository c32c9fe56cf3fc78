"""`testbed models` says what there is, on which data, and what it weighs."""

from __future__ import annotations

import json

import pytest

from testbed.commands.models import described, models
from testbed.errors import UserError
from testbed.workload.models.registry import MODELS


def test_every_model_is_on_its_usual_data(capsys: pytest.CaptureFixture[str]) -> None:
    models(None, as_json=True)
    told = {one["name"]: one for one in json.loads(capsys.readouterr().out)}
    assert list(told) == list(MODELS)
    assert told["cnn"] == {
        "name": "cnn", "data": "mnist", "parameters": 1_663_370, "bytes": 6_653_480, "takes": ["images"],
        "about": "of FedAvg, McMahan et al. 2017",
    }  # fmt: skip
    assert told["resnet18"]["data"] == "cifar10"


def test_the_table_fits_a_terminal_and_says_what_is_left_out(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    models("digits")
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert lines[1].split()[:5] == ["softmax", "digits", "650", "2.6", "kB"]
    assert lines[-1] == "Left out, as they cannot be trained on digits: mobilenet, lstm, transformer"


def test_data_that_was_meant() -> None:
    with pytest.raises(UserError, match='"digit" is not a data set; did you mean "digits"'):
        described("digit")
