"""A sample of `benchmarks/bottlenecks.py`, which relaxes every cause of a random experiment."""

import importlib
import math
from pathlib import Path

import pytest

BENCHMARKS = Path(__file__).parents[2] / "benchmarks"


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", [2, 3, 4, 5, 11, 12, 13])  # the unit tests cover the other planted causes
def test_named_cause_gives_half_of_the_best_gain(seed, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(BENCHMARKS)
    benchmark = importlib.import_module("bottlenecks")
    outcome = benchmark.score_seed(benchmark.Checkpoint(tmp_path / "losses.jsonl", math.inf), seed, "sim", tmp_path)
    assert outcome.gain >= max(outcome.gains.values()) / 2 > 0, outcome
