"""Tests for measured step times, where virtual time advances by the host's compute time."""

from pathlib import Path

import pandas as pd
import pytest

from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive


def test_measured_step_time_is_charged(kernel: Path, tmp_path: Path) -> None:
    """This gradient takes between 20 us and 20 ms on any CPU. w3 has a slowdown of 100."""
    compute = Compute(0.0, (1.0, 1.0, 100.0), measured=True)
    ((run_dir,), _) = run_virtual(kernel, tmp_path, [make_small_run(compute=compute, horizon=Horizon(3, 3, 0.8))])
    assert run_dir.failure is None, run_dir.failure
    spans = pd.read_parquet(run_dir.table_path("spans"))
    steps = spans[spans["phase"] == "compute"]
    steps = steps[steps["end"] < 2.9]  # the horizon may have cut the last ones short
    durations = (steps["end"] - steps["start"]).groupby(steps["node"])
    assert durations.count().min() > 3
    assert durations.min()["w1"] > 20e-6 and durations.median()["w1"] < 20e-3
    assert durations.min()["w3"] > 100 * 20e-6 and durations.median()["w3"] > 10 * durations.median()["w1"]
