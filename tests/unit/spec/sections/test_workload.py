"""Tests for the `workload` section and `horizon.target`."""

from __future__ import annotations

from pathlib import Path

import pytest
import torch

from testbed.node.algorithm_loader import catalogue
from testbed.spec.expand import expand
from testbed.spec.experiment import load_experiment
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from tests.support.small_experiment import FILE, left_by

TARGET = "target: 80 %"


def load_run(folder: Path, text: str) -> RunSpec:
    path = folder / "small.yaml"
    path.write_text(text)
    run = expand(load_experiment(path, catalogue()))[0]
    assert read_spec_yaml(write_spec_yaml(run)) == run
    return run


def with_keys(keys: str) -> str:
    return FILE.replace("lr: 0.1}", f"lr: 0.1, {keys}}}")


def test_scale_applies_to_payload_and_bandwidth(tmp_path: Path) -> None:
    run = load_run(tmp_path, with_keys("payload: 44.7 MB, scale: 1/100"))
    workload, size = run.workload, 4 * (65 * 64 + 65 * 10)
    assert (workload.payload, workload.scale) == (44_700_000, 0.01)
    assert workload.padding(size, size) == 447_000 - size
    assert workload.padding(size // 2, size) == 223_500 - size // 2  # padding is proportional
    assert {channel.rate for link in run.network.links for channel in (link.forward, link.backward)} == {1e5}


def test_payload_accepts_model_name(tmp_path: Path) -> None:
    """A ResNet-18 for CIFAR-10 has 11,173,962 parameters."""
    assert load_run(tmp_path, with_keys("payload: resnet18")).workload.payload == 4 * 11_173_962


@pytest.mark.parametrize(
    ("source", "metric", "target"),
    [
        ("80 %", "accuracy", 0.8), ("{accuracy: 80 %}", "accuracy", 0.8), ("{worst: 5 %}", "worst", 0.05),
        ("{loss: 0.5}", "loss", 0.5), ("{perplexity: 6}", "perplexity", 6.0),
    ],
)  # fmt: skip
def test_target_accepts_every_metric(tmp_path: Path, source: str, metric: str, target: float) -> None:
    horizon = load_run(tmp_path, FILE.replace(TARGET, f"target: {source}")).horizon
    assert (horizon.metric, horizon.target) == (metric, target)


@pytest.mark.parametrize(
    ("old", "new", "location", "expected"),
    [
        ("lr: 0.1}", "lr: 0.1, payload: 1 kB}", "payload", "comes to 1,000 bytes on the network, and mlp itself"),
        ("lr: 0.1}", "lr: 0.1, payload: resnet19}", "payload", '"resnet19" is not a model; did you mean "resnet18"?'),
        ("lr: 0.1}", "lr: 0.1, payload: 0 MB}", "payload", '"0 MB" is not the size of a model; write up to 1 TB'),
        ("lr: 0.1}", "lr: 0.1, scale: 1/10}", "payload", 'is missing, and "scale" needs one'),
        ("lr: 0.1}", "lr: 0.1, payload: 1 MB, scale: 1/0}", "scale", '"1/0" is not a fraction of 1'),
        ("lr: 0.1}", "lr: 0.1, payload: 1 MB, scale: 2}", "scale", "2 is not a fraction of 1"),
        ("lr: 0.1}", "lr: 0.1, optimiser: adm}", "optimiser", '"adm" is not a valid value; did you mean "adam"?'),
        ("lr: 0.1}", "lr: 0.1, optimiser: nesterov}", "momentum", "is missing; nesterov needs one"),
        ("lr: 0.1}", "lr: 0.1, optimiser: adam, momentum: 0.9}", "momentum", "does not apply to adam; write"),
        ("lr: 0.1}", "lr: 0.1, optimiser: adam, betas: [1, 0.9]}", "betas", "must be two numbers from 0 to below 1"),
        ("lr: 0.1}", "lr: 0.1, clip: 0}", "clip", "0 must be more than 0."),
        ("lr: 0.1}", "lr: 0.1, partition_by: cite}", "partition_by", 'did you mean "site"?'),
        ("lr: 0.1}", "lr: 0.1, partition: natural}", "partition", "digits has no groups to split by"),
        ("model: mlp", "model: lstm", "model", "lstm takes text, and digits is images; use softmax, mlp"),
        ("data: digits", "data: linear", "horizon.target", "linear has no classes, so there is no accuracy"),
        ("batch: 32", "batch: 1", "model", "resnet18-bn normalises over a mini-batch, so one sample is too few"),
        ("data: digits", "data: ./mine.py", "data", "is not a data set; name the function in it, like ./mine.py:"),
        ("model: mlp", "model: ./mine", "model", "is not a model; name a file and the function in it"),
        ("data: digits", "data: ./no.py:load", "data", "there is no file"),
        ("lr: 0.1}", "lr: 0.1, betas: [0.9, 0.99]}", "betas", "does not apply to sgd; leave it out, or use adam."),
        ("lr: 0.1}", "lr: 0.1, lr_warm_up: 9, lr_cosine: 9}", "lr_warm_up", 'must be less than "lr_cosine"'),
        ("batch: 32", "batch: 100000", "batch", "100000 must be 65536 or less."),
        (TARGET, "target: {loss: 0}", "horizon.target.loss", "0 must be more than 0."),
        (TARGET, "target: {los: 1}", "horizon.target.los", '"los" is not a metric; did you mean "loss"?'),
        (TARGET, "target: {loss: 1, worst: 3 %}", "horizon.target", "a mapping is not one target"),
    ],
)  # fmt: skip
def test_invalid_workload_exits_without_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str],
    old: str, new: str, location: str, expected: str,
) -> None:  # fmt: skip
    assert old in FILE
    text = FILE.replace(old, new)
    text = text.replace("model: mlp", "model: resnet18-bn") if "batch: 1" in text else text
    _, results, excinfo = left_by(tmp_path, text, monkeypatch)
    (line,) = capsys.readouterr().err.splitlines()
    assert excinfo.value.code == 2 and not results.exists()
    assert line.split(": ")[1].endswith(location) and expected in line, line


@pytest.mark.skipif(torch.cuda.is_available(), reason="requires a machine without a GPU")
def test_rejects_unavailable_device(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    _, results, excinfo = left_by(tmp_path, f"{FILE}torch: {{device: cuda}}\n", monkeypatch)
    (line,) = capsys.readouterr().err.splitlines()
    assert excinfo.value.code == 2 and not results.exists()
    assert line.startswith('torch finds no device "cuda" here; write "torch: {device: cpu}"')
