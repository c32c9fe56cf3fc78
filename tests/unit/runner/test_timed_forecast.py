"""`--dry-run` times a real step, and still answers if it cannot."""

import pytest

from testbed.runner.loading import read_experiment
from testbed.runner.timed_forecast import TimedPredictor
from testbed.usercode.confinement.execution import find_refusal
from tests.support.cli import run_without_report
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.slow

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 23, lr: 0.1}
compute: {step: 100 ms}
algorithms: [ssgd]
horizon: {rounds: 5, target: 90%}
engine: sim
"""
MODEL = """
import os, time
from torch import nn

class Net(nn.Linear):
    def forward(self, x):
        if len(x) == 23:  # only a real step has this size
            print("stepping")
            {}
        return super().forward(x.flatten(1))

def build():
    return Net(64, 10)
"""


@pytest.fixture
def project(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    return tmp_path


def estimate(project, *arguments, **environment):
    result = run_without_report(project, "x.yaml", "--dry-run", *arguments, **environment)
    assert result.returncode == 0, result.stderr
    return " ".join(result.stdout.split())


def predict(project, statement, timeout=TIMEOUT):
    (project / "net.py").write_text(MODEL.format(statement))
    runs = read_experiment(
        project / "x.yaml", settings=[f"workload.model={project}/net.py:build", "horizon.rounds=5000"]
    ).runs
    predictor = TimedPredictor(runs, runs, project, timeout)
    return predictor.predict(runs[0]), predictor.describe(runs)


def test_timed_steps_change_no_file(project):
    if refusal := find_refusal():
        pytest.skip(refusal)
    checkpoint = project / "checkpoint"
    checkpoint.write_text("trained")
    assert predict(project, f"open({str(checkpoint)!r}, 'w').close()")[1] == "; from a timed step"
    assert checkpoint.read_text() == "trained"


def test_estimate_includes_the_waits_of_a_step(project, capsys):
    seconds, text = predict(project, "time.sleep(0.1)")
    assert seconds > 0.9 * 2 * 5000 * 0.1
    assert text == "; from a timed step"
    assert "stepping" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("statement", "timeout", "reason"),
    [
        pytest.param("raise OSError('no licence')", TIMEOUT, "no licence", marks=pytest.mark.exhaustive),
        pytest.param("os._exit(3)", TIMEOUT, "exit code 3", marks=pytest.mark.exhaustive),
        ("time.sleep(9999)", 1, "over 1 s"),
    ],
)
def test_estimate_is_rough_if_the_step_fails(project, statement, timeout, reason):
    _, text = predict(project, statement, timeout)
    assert "rough" in text and reason in text


def test_only_the_algorithms_with_an_upper_bound_are_named(project):
    text = estimate(project, "--set", "algorithms=[ssgd, nbsync]")
    assert "for nbsync: an upper bound" in text and "for ssgd: from a timed step" in text


def test_only_current_runs_of_the_same_algorithm_scale_an_estimate(project):
    assert run_without_report(project, "x.yaml").returncode == 0
    text = estimate(project, "--set", "seeds=1..2", "--set", "algorithms=[ssgd, fedavg]")
    assert "for ssgd: scaled" in text and "for fedavg: from a timed step" in text
    assert "scaled" not in estimate(project, "--set", "horizon.rounds=5000", "--replace")


@pytest.mark.parametrize(
    ("setting", "reason"), [("workload.data=cifar100", "is not installed"), ("torch.device=cuda", "is not available")]
)
def test_estimate_needs_neither_the_data_nor_the_device(project, setting, reason):
    environment = {"XDG_CACHE_HOME": str(project / "cache"), "CUDA_VISIBLE_DEVICES": ""}
    text = estimate(project, "--set", setting, **environment)
    assert "a rough estimate" in text and reason in text
    assert run_without_report(project, "x.yaml", "--set", setting, **environment).returncode == 2
