"""An emulated run that ends after a number of rounds, or of samples."""

from __future__ import annotations

from pathlib import Path

from tests.sim.engine.test_rounds import ROUNDS, SAMPLES, ends_after_a_thousand_samples, ends_after_three_rounds
from tests.virtual.small import carry_out


def test_an_emulated_run_ends_early(kernel: Path, tmp_path: Path) -> None:
    (rounds, samples), shown = carry_out(kernel, tmp_path, [ROUNDS, SAMPLES])
    ends_after_three_rounds(rounds)
    ends_after_a_thousand_samples(samples)
    assert shown[-1].time < 100
