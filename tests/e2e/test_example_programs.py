"""The programs in experiments/programs/: PyTorch's launcher, MPI and Flower, each on the emulated network as it is."""

from __future__ import annotations

import json
import re

import pytest

from tests.support.cli import ACTIVATED, command
from tests.support.orphans import ROOT

PROGRAMS = f"{ACTIVATED}:{ROOT}/.venv/flower/bin"


@pytest.mark.parametrize(
    ("file", "name", "rounds"),
    [("torchrun", "local-sgd", 60), ("mpi", "doubling", 200), ("flower", "flower-20-steps", 6)],
)
def test_an_example_trains(file: str, name: str, rounds: int) -> None:
    done = command(ROOT, "exec", f"experiments/programs/{file}.yaml", "--only", name, PATH=PROGRAMS)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr
    metrics = [json.loads(line) for line in re.findall(r"metric: (.+)", done.stdout)]
    assert [one["round"] for one in metrics] == list(range(1, rounds + 1))
    assert metrics[-1]["accuracy"] > 0.9  # chance gives 0.1
