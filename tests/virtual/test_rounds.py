"""Tests for round and sample limits on the virtual engine."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.run_checks import ROUNDS, SAMPLES, assert_round_limit, assert_sample_limit
from tests.support.small_runs import run_virtual

pytestmark = pytest.mark.exhaustive


def test_stops_at_round_or_sample_limit(kernel: Path, tmp_path: Path) -> None:
    (rounds, samples), updates = run_virtual(kernel, tmp_path, [ROUNDS, SAMPLES])
    assert_round_limit(rounds)
    assert_sample_limit(samples)
    assert updates[-1].time < 100
