"""Comparison of the live and virtual engines, using guests with real and virtual time."""

import json
from pathlib import Path

import pandas as pd
import pytest

from testbed.record.run_dir import RunDir
from tests.support.loading import read_single
from tests.support.real_time_guest import run_live
from tests.support.small_runs import run_virtual

pytestmark = pytest.mark.serial

MARGIN = 0.05
"""Relative tolerance of the real-time round duration."""
TIMEOUT = 200
"""Wall-clock timeout in seconds; an idle host needs less than 60."""
MAX_LATENESS = 0.010
"""Seconds by which a timer may be late. On an idle host, the mean is below a millisecond."""
EXPERIMENT = """
network:
  preset: star
  workers: 2
  links: {bandwidth: 8 Mbit/s, rtt: 60 ms, queue: 100 kB}
  tcp: {slow_start_after_idle: false}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 60 kB}
compute: {step: 200 ms}
algorithms: [ssgd]
seeds: [1]
horizon: {time: 10 s, evaluate_every: 1 s, target: 80%}
fidelity: {flows: 1}
"""


def measure_round_time(run_dir: RunDir) -> float:
    """Return the mean round duration in seconds, excluding TCP warm-up."""
    assert run_dir.failure is None, run_dir.failure
    messages = pd.read_parquet(run_dir.table_path("messages"))
    sent = messages[(messages["tag"] == "model") & (messages["target"] == "w1")].set_index("version")["sent"]
    return float((sent.iloc[-1] - sent[3]) / (sent.index[-1] - 3))


def run_undisturbed(kernel: Path, file: Path) -> RunDir:
    """Run in real time. Repeat the run up to twice if its own timers show that the host suspended it."""
    for attempt in range(3):
        results = file.parent / f"attempt{attempt}"
        results.mkdir()
        run_live(kernel, file, results, TIMEOUT)
        run_dir = RunDir.for_run(results, read_single(file, "live")[1][0])
        assert run_dir.failure is None, run_dir.failure
        fidelity = json.loads((run_dir.path / "fidelity.json").read_text())
        if fidelity["punctuality"]["woken_latest"] < MAX_LATENESS:
            break
    return run_dir


def test_round_time_matches_virtual_engine(kernel: Path, tmp_path: Path) -> None:
    file = tmp_path / "both.yaml"
    file.write_text(EXPERIMENT)
    (virtual,), _ = run_virtual(kernel, tmp_path, read_single(file, "virtual")[1])
    live = run_undisturbed(kernel, file)

    # One step, plus 30 ms and 42 segments at 8 Mbit/s in each direction. The last GSO packets may arrive early.
    assert measure_round_time(virtual) == pytest.approx(0.2 + 2 * (0.030 + 42 * 1514 * 8 / 8e6), rel=0.03)
    assert measure_round_time(live) == pytest.approx(measure_round_time(virtual), rel=MARGIN)

    fidelity = json.loads((live.path / "fidelity.json").read_text())
    trips = {(trip["source"], trip["target"]): trip["measured"] for trip in fidelity["round_trips"]}
    assert trips["server", "w1"] == pytest.approx(0.060, abs=0.002)  # confirms that netem is active
    assert trips["w1", "w2"] == pytest.approx(0.120, abs=0.002)
    assert fidelity["punctuality"]["steps"] >= 2 * 20
