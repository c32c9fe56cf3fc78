"""Tests for the step time trace importer."""

from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.importers.traces.step_trace import read_step_trace
from testbed.spec.run import Compute
from testbed.workload.step_time import StepTimeSampler
from tests.support.small_experiment import FILE, collect_diagnostics, load


@given(st.lists(st.floats(1e-6, 1e6), min_size=2, max_size=50))
def test_normalises_to_unit_mean(times: list[float]) -> None:
    with TemporaryDirectory() as root:
        path = Path(root) / "steps.csv"
        path.write_text("# measured\nseconds\n" + "\n".join(map(repr, times)))
        factors = read_step_trace(path)
    assert np.mean(factors) == pytest.approx(1)
    assert np.array(factors) * times[0] == pytest.approx(np.array(times) * factors[0])


@pytest.mark.parametrize(
    "text",
    [
        "seconds\n0.04\n0.05\n0.12\n",
        "Step (ms)\r\n40\r\n50\r\n120\r\n",
        "Seconds\n0,04\n0,05\n0,12\n",
        "step;seconds;\n1;0,04;\n2;0,05;\n3;0,12;\n",
    ],
)
def test_accepts_spreadsheet_dialects(tmp_path: Path, text: str) -> None:
    """40, 50 and 120 ms have a mean of 70 ms."""
    (tmp_path / "steps.csv").write_text(text, newline="")
    assert read_step_trace(tmp_path / "steps.csv") == pytest.approx((4 / 7, 5 / 7, 12 / 7))


def test_workers_loop_from_random_offsets(tmp_path: Path) -> None:
    """1, 2, 3 and 6 s have a mean of 3 s. The order of the steps is preserved."""
    (tmp_path / "steps.csv").write_text("seconds\n1\n2\n3\n6\n")
    jitter = load(tmp_path, FILE.replace("40 ms", "40 ms, jitter: {trace: ./steps.csv}")).compute.jitter
    compute = Compute(3.0, jitter=jitter)
    starts = set()
    for rank in range(20):
        times = StepTimeSampler(compute, 32, rank, seed=1)
        steps = [times.sample_duration(1, 32, 0.0) for _ in range(9)]
        first = [1, 2, 3, 6].index(round(steps[0]))
        assert steps == pytest.approx([[1, 2, 3, 6][(first + index) % 4] for index in range(9)])
        starts.add(first)
    assert len(starts) == 4  # holds for 79 out of 80 seeds


def test_rejects_multiple_distributions(tmp_path: Path) -> None:
    (tmp_path / "steps.csv").write_text("seconds\n1\n2\n")
    (error,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", "40 ms, jitter: {trace: ./steps.csv, pareto: 2}"))
    assert "compute.jitter: expected exactly one distribution" in error


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", 'steps.csv: file is empty; expected "seconds", followed by one step time per line.'),
        (
            "1\n2\n",
            'steps.csv:1: no column with a duration unit in "1"; '
            'expected a header such as "seconds", followed by one step time per line.',
        ),
        (
            "seconds\n0.041\n#N/A\n0.039\n",
            'steps.csv:3: spreadsheet error "#N/A"; fix the formula or remove the row.',
        ),
        ("seconds\n1\nfast\n", 'steps.csv:3: expected a number, got "fast".'),
        ("seconds\n1\n\n0\n", "steps.csv:4: step time must be greater than 0 and less than 1e9 s, got 0 s."),
        ("seconds\nnan\n", 'steps.csv:2: expected a number, got "nan".'),
        ("seconds\n1\n", "steps.csv:2: expected 2 to 10,000 steps, got 1."),
        (
            "seconds\n" + 10_001 * "1\n",
            "steps.csv:10002: expected 2 to 10,000 steps, got 10,001.",
        ),
    ],
)
def test_rejects_invalid_trace(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "steps.csv").write_text(text)
    (error,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", "40 ms, jitter: {trace: ./steps.csv}"))
    assert error == message


def test_rejects_missing_trace(tmp_path: Path) -> None:
    (error,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", "40 ms, jitter: {trace: ./none.csv}"))
    assert error.startswith('small.yaml:6: compute.jitter.trace: no such file: "./none.csv"; expected a step')
