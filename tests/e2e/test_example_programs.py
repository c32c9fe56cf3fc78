"""Tests of the examples in experiments/programs/."""

import json
import re
from itertools import groupby

import pytest

from tests.support.cli import VENV_PATH, run_cli
from tests.support.orphans import ROOT

SEARCH_PATH = f"{VENV_PATH}:{ROOT}/.venv/flower/bin"


@pytest.mark.parametrize(
    ("file", "name", "rounds"),
    [("torchrun", "local-sgd", 60), ("mpi", "doubling", 200), ("flower", "flower-20-steps", 6)],
)
def test_example_trains(file: str, name: str, rounds: int) -> None:
    result = run_cli(ROOT, "exec", f"experiments/programs/{file}.yaml", "--only", name, PATH=SEARCH_PATH)
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr
    metrics = [json.loads(line) for line in re.findall(r"metric: (.+)", result.stdout)]
    assert [metric["round"] for metric in metrics] == list(range(1, rounds + 1))
    assert metrics[-1]["accuracy"] > 0.9  # chance level is 0.1


@pytest.mark.exhaustive
def test_pipeline_stages_are_balanced() -> None:
    file = "experiments/programs/parallelism.yaml"
    result = run_cli(ROOT, "exec", file, "--only", "pipeline-proportional", PATH=SEARCH_PATH)
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr
    assert json.loads(re.findall(r"metric: (.+)", result.stdout)[-1])["accuracy"] > 0.85
    # w2 has four 128 x 128 layers at 100 MFLOP/s: 20 steps of three products on 96 samples, and 10 evaluations of 72.
    expected = 4 * 2 * 128 * 128 * (20 * 3 * 96 + 10 * 72) / 100e6
    first, second, third = map(float, re.findall(r"20 steps, (\S+) s charged", result.stderr))
    assert second == pytest.approx(expected, rel=0.01)
    assert [first, third] == pytest.approx([expected] * 2, rel=0.1)  # these also have the input and output layers


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
def test_elastic_job_loses_and_regains_a_worker() -> None:
    result = run_cli(ROOT, "exec", "experiments/programs/elastic.yaml", "--only", "elastic", PATH=SEARCH_PATH)
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-4000:]
    metrics = [json.loads(line) for line in re.findall(r"metric: (.+)", result.stdout)]
    assert [size for size, _ in groupby(metric["workers"] for metric in metrics)] == [3, 2, 3]
    # A restart may omit the line of a step that only another worker completed, but repeats none.
    rounds = [metric["round"] for metric in metrics]
    assert rounds == sorted(set(rounds)) and rounds[-1] == 100 and len(rounds) >= 98
    assert metrics[-1]["accuracy"] > 0.8
    resumed = re.findall(r"w3 \| starting at step (\d+)", result.stdout)
    assert list(map(int, resumed)) == [0, max(metric["round"] for metric in metrics if metric["workers"] == 2)]
