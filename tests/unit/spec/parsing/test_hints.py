"""Tests that a hint names the intended key or none, and that common spellings are accepted."""

import re
from pathlib import Path

import pytest

from testbed.runner.loading import read_experiment
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS, resolve_algorithm_name
from testbed.spec.parsing.diagnostics import SpecError, format_unknown

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 2 s, evaluate_every: 1 s, target: 57%}
"""


@pytest.mark.parametrize(
    ("setting", "hint"),
    [
        ("network.links.latency=80 ms", 'use "rtt" (round trip) or "delay" (one way).'),
        ("network.links.latency_ms=80", 'use "rtt" (round trip) or "delay" (one way).'),
        ("sweep={}", 'did you mean "matrix"?'),
        ("network.clients=3", 'did you mean "workers"?'),
        ("network.num_clients=3", 'did you mean "workers"?'),
        ("clients=3", 'use "network.workers"'),
        ("workload.dataset=digits", 'did you mean "data"?'),
        ("workload.weightDecay=1", 'did you mean "weight_decay"?'),
        ("horizon.eval_every=1 s", 'did you mean "evaluate_every"?'),
        ("network.links.bandwith=1 Mbit/s", 'did you mean "bandwidth"?'),
        *((setting, "Choices") for setting in (
            "speed=1", "compute.steps=9", "workload.mode=x", "workload.lr_decay=0.9", "horizon.timeout=1 s",
            "network.links.decay=1", "network.links.ratio=1", "horizon.target={mse: 1}",
        )),
    ],
)  # fmt: skip
def test_hint_has_the_same_meaning(tmp_path: Path, setting: str, hint: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    with pytest.raises(SpecError, match=rf"is not a (known key|metric)[;.] {re.escape(hint)}"):
        read_experiment(tmp_path / "x.yaml", settings=[setting])


def test_property_of_a_link_names_a_path_that_works(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    sites = "sites: {a: {hosts: [s]}, b: {hosts: [w1]}}, server: s"
    network = f"network={{{sites}, links: [{{between: [a, b], bandwidth: 1 Mbit/s, rtt: 1 ms}}]}}"
    with pytest.raises(SpecError, match=re.escape('use "network.links[0].queue"')):
        read_experiment(tmp_path / "x.yaml", settings=[network, "network.queue=1 MB"])
    sweep = read_experiment(tmp_path / "x.yaml", settings=[network, "network.links[0].queue=1 MB"])
    assert sweep.runs[0].network.links[0].forward.queue == 1e6
    for path in ("network.loss", "network.links[0].loss"):
        sweep = read_experiment(tmp_path / "x.yaml", settings=[network, f"{path}=1%"])
        assert sweep.runs[0].network.links[0].forward.loss == 0.01
    for path in ("network.bandwidth", "network.links[0].bandwidth"):
        sweep = read_experiment(tmp_path / "x.yaml", settings=[network, f"{path}=2 Mbit/s"])
        assert sweep.runs[0].network.links[0].forward.rate == 2e6


@pytest.mark.parametrize(
    ("word", "key"),
    [("local_epochs", "local_steps"), ("min_steps", "max_steps"), ("beta1", "beta2"), ("inner_lr", "outer_lr")],
)
def test_similar_hyperparameter_is_not_suggested(word: str, key: str) -> None:
    assert "did you mean" not in format_unknown(word, "a hyperparameter", [key])


def test_published_spellings_are_accepted(tmp_path: Path) -> None:
    for name, row in BUILTIN_ALGORITHMS.items():
        assert resolve_algorithm_name(row.published_name) == resolve_algorithm_name(name.upper()) == name
    assert resolve_algorithm_name("DP-SGD") == "DP-SGD"  # differential privacy, not D-PSGD
    tune = "tune: {trials: 2, finalists: 1, keep: [AD-PSGD], space: {FedAvg: {local_steps: [1, 2]}}}"
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("ssgd", "AD-PSGD, {use: FedAvg}") + tune)
    experiment = read_experiment(tmp_path / "x.yaml").first
    assert [(entry.name, entry.label) for entry in experiment.algorithms] == [("adpsgd",) * 2, ("fedavg",) * 2]
    assert experiment.always_advancing == ["adpsgd"]


@pytest.mark.parametrize("target", ["0.57", "{accuracy: 0.57}"])
def test_target_may_be_a_fraction(tmp_path: Path, target: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("57%", target))
    assert read_experiment(tmp_path / "x.yaml").first.horizon.target == ("accuracy", 0.57)
