"""Tests for round and sample limits on the virtual engine."""

from __future__ import annotations

from pathlib import Path

from tests.support.run_checks import ROUNDS, SAMPLES, ends_after_a_thousand_samples, ends_after_three_rounds
from tests.virtual.small import carry_out


def test_stops_at_round_or_sample_limit(kernel: Path, tmp_path: Path) -> None:
    (rounds, samples), updates = carry_out(kernel, tmp_path, [ROUNDS, SAMPLES])
    ends_after_three_rounds(rounds)
    ends_after_a_thousand_samples(samples)
    assert updates[-1].time < 100
