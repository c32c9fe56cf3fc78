"""Tests of the torchrun, MPI and Flower examples in experiments/programs/."""

from __future__ import annotations

import json
import re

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
