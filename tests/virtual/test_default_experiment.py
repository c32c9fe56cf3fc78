"""The main job: experiments/default.yaml through the command line, with one seed and a short horizon."""

import json

import pytest
import yaml

from testbed.paths import EXPERIMENTS
from testbed.record import load
from tests.support.cli import run_cli

ALGORITHMS = {"nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"}


@pytest.fixture(scope="module")
def results(kernel, tmp_path_factory):
    cwd = tmp_path_factory.mktemp("default")
    experiment = yaml.safe_load((EXPERIMENTS / "default.yaml").read_text())
    experiment["seeds"] = [1]
    experiment["horizon"] |= {"time": "16 s", "evaluate_every": "4 s"}
    (cwd / "default.yaml").write_text(yaml.safe_dump(experiment))
    result = run_cli(cwd, "run", "default.yaml", "--engine", "virtual")
    assert result.returncode == 0, result.stderr
    return cwd / "results" / "default"


def test_every_algorithm_learns_in_containers(results):
    metrics = load(results).metrics
    best = metrics.groupby("algorithm")["accuracy"].max()
    assert set(best.index) == ALGORITHMS
    assert best.min() > 0.2  # twice the chance level
    assert [json.loads(file.read_text())["containers"] for file in results.glob("*/*/fidelity.json")] == [True] * 6


def test_only_the_control_sends_no_models(results):
    messages = load(results).messages
    assert set(messages[messages["bytes"] >= 200_000]["algorithm"]) == ALGORITHMS - {"local"}


@pytest.mark.draws
def test_writes_figure_and_report(results):
    assert (results / "time_to_accuracy.png").read_bytes().startswith(b"\x89PNG")
    assert all(name in (results / "report.html").read_text() for name in ("NBSync", "NetMax", "FedAvg", "AD-PSGD"))
