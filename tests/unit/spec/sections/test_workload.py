"""Tests for the `workload` section and `horizon.target`."""

from pathlib import Path

import pytest
import torch

from testbed.node.algorithm_loader import build_catalogue
from testbed.spec.loader.expand import expand
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from tests.support.small_experiment import FILE, load_experiment, run_invalid_experiment

TARGET = "target: 80%"


def load_run(root: Path, text: str) -> RunSpec:
    path = root / "small.yaml"
    path.write_text(text)
    run = expand(load_experiment(path, build_catalogue()))[0]
    assert read_spec_yaml(write_spec_yaml(run)) == run
    return run


def with_keys(keys: str) -> str:
    return FILE.replace("lr: 0.1}", f"lr: 0.1, {keys}}}")


def test_scale_applies_to_payload_and_bandwidth(tmp_path: Path) -> None:
    run = load_run(tmp_path, with_keys("payload: 44.7 MB, scale: 1/100"))
    workload, size = run.workload, 4 * (65 * 64 + 65 * 10)
    assert (workload.payload, workload.scale) == (44_700_000, 0.01)
    assert workload.get_padding(size, size) == 447_000 - size
    assert workload.get_padding(size // 2, size) == 223_500 - size // 2  # padding is proportional
    assert {channel.rate for link in run.network.links for channel in (link.forward, link.backward)} == {1e5}


def test_payload_accepts_model_name(tmp_path: Path) -> None:
    """A ResNet-18 for CIFAR-10 has 11,173,962 parameters."""
    assert load_run(tmp_path, with_keys("payload: resnet18")).workload.payload == 4 * 11_173_962


@pytest.mark.parametrize(
    ("source", "metric", "target"),
    [
        ("80%", "accuracy", 0.8),
        ("{accuracy: 80%}", "accuracy", 0.8),
        ("{worst: 5%}", "worst", 0.05),
        ("{loss: 0.5}", "loss", 0.5),
        ("{perplexity: 6}", "perplexity", 6.0),
    ],
)
def test_target_accepts_every_metric(tmp_path: Path, source: str, metric: str, target: float) -> None:
    horizon = load_run(tmp_path, FILE.replace(TARGET, f"target: {source}")).horizon
    assert (horizon.metric, horizon.target) == (metric, target)


@pytest.mark.parametrize(
    ("old", "new", "location", "expected"),
    [
        (
            "lr: 0.1}",
            "lr: 0.1, payload: 1 kB}",
            "payload",
            "scaled payload (1,000 bytes) is smaller than mlp (19,240 bytes); increase it or use a smaller model.",
        ),
        ("lr: 0.1}", "lr: 0.1, payload: resnet19}", "payload", '"resnet19" is not a model; did you mean "resnet18"?'),
        ("lr: 0.1}", "lr: 0.1, payload: 0 MB}", "payload", 'expected a size from 1 B to 1 TB, got "0 MB".'),
        ("lr: 0.1}", "lr: 0.1, scale: 1/10}", "payload", 'required by "scale"; add e.g. "payload: 44.7 MB".'),
        (
            "lr: 0.1}",
            "lr: 0.1, payload: 1 MB, scale: 1/0}",
            "scale",
            'expected a factor in (0, 1] such as "1/100", got "1/0".',
        ),
        (
            "lr: 0.1}",
            "lr: 0.1, payload: 1 MB, scale: 2}",
            "scale",
            'expected a factor in (0, 1] such as "1/100", got 2.',
        ),
        ("lr: 0.1}", "lr: 0.1, optimiser: adm}", "optimiser", '"adm" is not an optimiser; did you mean "adam"?'),
        ("lr: 0.1}", "lr: 0.1, optimiser: nesterov}", "momentum", 'required by nesterov; add e.g. "momentum: 0.9".'),
        (
            "lr: 0.1}",
            "lr: 0.1, optimiser: adam, momentum: 0.9}",
            "momentum",
            'does not apply to adam; use "betas: [0.9, 0.999]".',
        ),
        (
            "lr: 0.1}",
            "lr: 0.1, optimiser: adam, betas: [1, 0.9]}",
            "betas",
            "expected a list of two numbers in [0, 1), e.g. [0.9, 0.999].",
        ),
        ("lr: 0.1}", "lr: 0.1, clip: 0}", "clip", "must be greater than 0, got 0."),
        ("lr: 0.1}", "lr: 0.1, partition_by: cite}", "partition_by", 'did you mean "site"?'),
        ("lr: 0.1}", "lr: 0.1, partition: natural}", "partition", "digits has no groups to split by"),
        ("model: mlp", "model: lstm", "model", "lstm expects text, but digits contains images; use softmax, mlp"),
        (
            "data: digits",
            "data: linear",
            "horizon.target",
            "linear has no classes, so accuracy is undefined; use a loss target such as {loss: 0.01}.",
        ),
        (
            "batch_size: 32",
            "batch_size: 1",
            "model",
            "resnet18-bn uses batch normalisation; use a batch size of at least 2.",
        ),
        (
            "data: digits",
            "data: ./mine.py",
            "data",
            '"./mine.py" is not a dataset; add the function name, e.g. ./mine.py:function.',
        ),
        (
            "model: mlp",
            "model: ./mine",
            "model",
            '"./mine" is not a model; specify a file and a function, e.g. ./custom.py:function.',
        ),
        ("data: digits", "data: ./no.py:load", "data", "no such file: "),
        ("lr: 0.1}", "lr: 0.1, betas: [0.9, 0.99]}", "betas", "does not apply to sgd; remove it or use adam."),
        ("lr: 0.1}", "lr: 0.1, lr_warm_up: 9, lr_cosine: 9}", "lr_warm_up", 'must be less than "lr_cosine"'),
        ("batch_size: 32", "batch_size: 100000", "batch_size", "must be at most 65536, got 100000."),
        (TARGET, "target: {loss: 0}", "horizon.target.loss", "must be greater than 0, got 0."),
        (TARGET, "target: {los: 1}", "horizon.target.los", '"los" is not a metric; did you mean "loss"?'),
        (
            TARGET,
            "target: {loss: 1, worst: 3%}",
            "horizon.target",
            'expected a single target such as "80%" or {loss: 0.5}, got a mapping.',
        ),
    ],
)
def test_invalid_workload_exits_without_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str],
    old: str, new: str, location: str, expected: str,
) -> None:  # fmt: skip
    assert old in FILE
    text = FILE.replace(old, new)
    text = text.replace("model: mlp", "model: resnet18-bn") if "batch_size: 1" in text else text
    _, results, excinfo = run_invalid_experiment(tmp_path, text, monkeypatch)
    (line,) = capsys.readouterr().err.splitlines()
    assert excinfo.value.code == 2 and not results.exists()
    assert line.split(": ")[1].endswith(location) and expected in line, line


@pytest.mark.exhaustive
@pytest.mark.skipif(torch.cuda.is_available(), reason="requires a machine without a GPU")
def test_rejects_unavailable_device(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    _, results, excinfo = run_invalid_experiment(tmp_path, f"{FILE}torch: {{device: cuda}}\n", monkeypatch)
    (line,) = capsys.readouterr().err.splitlines()
    assert excinfo.value.code == 2 and not results.exists()
    assert line.startswith('device "cuda" is not available; use "torch: {device: cpu}"')
