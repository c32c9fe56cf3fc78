"""Tests for `testbed models`."""

import json

import pytest

from testbed.commands.models import describe_models, models
from testbed.errors import UserError
from testbed.workload.models.registry import MODELS


def test_lists_models_with_default_datasets(capsys: pytest.CaptureFixture[str]) -> None:
    models(None, as_json=True)
    by_name = {info["name"]: info for info in json.loads(capsys.readouterr().out)}
    assert list(by_name) == list(MODELS)
    assert by_name["cnn"] == {
        "name": "cnn", "data": "mnist", "parameters": 1_663_370, "bytes": 6_653_480, "takes": ["images"],
        "about": "FedAvg CNN, McMahan et al. 2017",
    }  # fmt: skip
    assert by_name["resnet18"]["data"] == "cifar10"


def test_table_fits_terminal_and_lists_incompatible_models(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    models("digits")
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert lines[1].split()[:5] == ["softmax", "digits", "650", "2.6", "kB"]
    assert lines[-1] == "Incompatible with digits: mobilenet, lstm, transformer"


def test_suggests_similar_dataset() -> None:
    with pytest.raises(UserError, match='"digit" is not a dataset; did you mean "digits"'):
        describe_models("digit")
