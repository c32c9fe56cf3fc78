"""Tests for summary statistics, using synthetic runs with known values."""

import math
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.measures.algorithm_summary import Estimate, compute_estimate
from testbed.analysis.measures.inference.speedup import Speedup, compare_times, find_slowest
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.measures.summary import Verdict, judge_control
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import WORKERS
from testbed.terminal.comparison_table import build_comparison_table
from testbed.terminal.console import render_plain
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results


def test_times_ranges_and_speedups(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    summary = summarise(load_results(tmp_path, "demo"))
    fedavg, ssgd = summary.algorithms
    assert (fedavg.algorithm, fedavg.time) == ("fedavg", Estimate(22.0, 20.0, 24.0))
    assert (ssgd.algorithm, ssgd.time) == ("ssgd", Estimate(55.0, 50.0, 66.0))
    # The paired ratios are 55 / 22, 50 / 20 and 66 / 24.
    # Ratios 2.5, 2.5, 2.75: geometric mean 2.581, t margin 4.303 * 0.03177; rounding 0.0362 below and 0.0959 above.
    interval = pytest.approx((2.240, 3.050), abs=1e-3)
    assert (fedavg.speedup, ssgd.speedup) == (Speedup(2.5, "", interval), Speedup(1.0, "", (1.0, 1.0)))
    assert summary.baseline == "ssgd"
    rebased = summarise(load_results(tmp_path, "demo"), baseline="fedavg")
    speedup = rebased.algorithms[1].speedup
    assert speedup is not None and speedup.factor == 22 / 55


def test_bytes_rounds_samples_accuracy_and_phases(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    fedavg, ssgd = summarise(load_results(tmp_path, "demo")).algorithms
    # FedAvg reaches the target before its second message at 30 s. SSGD reaches it after sending at 10 s and 40 s.
    assert (fedavg.total_bytes, fedavg.bytes_to_target) == (2e6, 1e6)
    assert (ssgd.total_bytes, ssgd.bytes_to_target) == (12e6, 8e6)
    assert (fedavg.rounds, fedavg.samples) == (2, 640)  # two versions of 320 samples each
    assert fedavg.final is not None and fedavg.final.value == pytest.approx(0.92)
    assert (fedavg.final.low, fedavg.final.high) == (0.91, 0.93)
    assert fedavg.phase_fractions is not None and fedavg.phase_fractions["compute"] == pytest.approx(30 / 120)
    assert ssgd.phase_fractions is None


def test_censored_runs_bound_speedup_and_rank_last_in_bytes(tmp_path: Path) -> None:
    for seed, accuracy in ((1, 0.9), (2, 0.9), (3, 0.5)):
        FakeRun("fast", seed, [(24.0, accuracy)], [(20.0 * seed, 10)]).write(tmp_path)
        FakeRun("slow", seed, [(24.0, 0.5)]).write(tmp_path)
    fast, slow = summarise(load_results(tmp_path, "demo")).algorithms
    assert fast.time == Estimate(24.0, 24.0, math.inf)
    assert fast.num_reached == 2
    assert fast.speedup == Speedup(5.0, ">")  # at least 120 / 24
    assert fast.bytes_to_target == 10.0  # median of 10, 0 and infinity
    assert slow.speedup is None and slow.total_bytes is None


def test_round_limit_gives_per_algorithm_time_limits(tmp_path: Path) -> None:
    """Two rounds take 10 s, 40 s and 25 s. The first two algorithms reach the target in that time."""
    for label, time in (("quick", 8.0), ("slow", 30.0), ("stalled", 20.0)):
        FakeRun(label, 1, [(time, 0.5 if label == "stalled" else 0.9)]).write(tmp_path)
    results = load_results(tmp_path, "demo")
    specs = {run: replace(spec, horizon=replace(spec.horizon, rounds=2)) for run, spec in results.specs.items()}
    links = pd.DataFrame({"algorithm": ["quick", "slow", "stalled"], "seed": 1, "time": [10.0, 40.0, 25.0]})
    summary = summarise(replace(results, specs=specs, links=links))
    assert [(row.time.value, row.limit) for row in summary.algorithms] == [(8.0, 10.0), (30.0, 40.0), (math.inf, 25.0)]
    without_ports = replace(results, specs=specs)  # without port counters, a run ends at its last evaluation
    assert without_ports.ends == {("quick", 1): 8.0, ("slow", 1): 30.0, ("stalled", 1): 20.0}


def test_distinguishes_pending_from_failed_algorithms(tmp_path: Path) -> None:
    FakeRun("done", 1, [(24.0, 0.9)]).write(tmp_path)
    for label, reason in (("failed", "out of memory"), ("stopped", "interrupted: KeyboardInterrupt")):
        directory = RunDir.for_run(tmp_path, make_run_spec(label, 1))
        directory.begin(make_run_spec(label, 1), {})
        directory.fail(reason)
    results = load_results(tmp_path, "demo", [(label, 1) for label in ("done", "failed", "stopped", "missing")])
    assert summarise(results).unfinished == ("stopped", "missing")


def test_run_without_evaluations_is_censored(tmp_path: Path) -> None:
    FakeRun("fast", 1, [(24.0, 0.9)]).write(tmp_path)
    FakeRun("stalled", 1, []).write(tmp_path)
    stalled = summarise(load_results(tmp_path, "demo")).algorithms[1]
    assert (stalled.algorithm, stalled.num_seeds, stalled.num_reached) == ("stalled", 1, 0)
    assert stalled.final is None and (stalled.rounds, stalled.samples) == (None, None)


def test_estimate_of_even_and_censored_samples() -> None:
    assert compute_estimate([4.0, 1.0, 2.0, 10.0]) == Estimate(3.0, 1.0, 10.0)
    assert compute_estimate([4.0, math.inf]) == Estimate(math.inf, 4.0, math.inf)
    assert compute_estimate([1.0, 2.0, 6.0], "mean") == Estimate(3.0, 1.0, 6.0)


def test_compares_censored_times() -> None:
    limits = (120.0, 120.0)
    assert compare_times(60.0, math.inf, limits) == Speedup(2.0, ">")
    assert compare_times(math.inf, 60.0, limits) == Speedup(0.5, "<")
    assert compare_times(math.inf, math.inf, limits) is None
    assert compare_times(0.0, 0.0, limits) == Speedup(1.0)


def test_speedup_is_undetermined_after_early_stop() -> None:
    """A run that is censored at 30 s cannot be compared with one that takes 60 s."""
    assert compare_times(60.0, math.inf, (120.0, 30.0)) is None
    assert compare_times(math.inf, 60.0, (30.0, 120.0)) is None
    assert compare_times(20.0, math.inf, (120.0, 30.0)) == Speedup(1.5, ">")
    times, limits = {"early": math.inf, "a": 40.0, "b": 60.0}, {"early": 30.0, "a": 40.0, "b": 60.0}
    assert find_slowest(times, limits) == "b"
    assert find_slowest(times | {"c": math.inf}, limits | {"c": 90.0}) == "c"
    assert find_slowest({}, {}) == ""


def test_rejects_unknown_baseline_and_mixed_horizons(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    with pytest.raises(ValueError, match="baseline 'sgd' has no finished run"):
        summarise(load_results(tmp_path, "demo"), baseline="sgd")
    spec = tmp_path / "demo/ssgd/seed=1/spec.yaml"
    spec.write_text(spec.read_text().replace("time: 120.0", "time: 60.0"))
    with pytest.raises(ValueError, match="horizons differ"):
        summarise(load_results(tmp_path, "demo"))


def test_table_fits_in_80_columns(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    (tmp_path / "demo/ssgd/seed=2/fidelity.json").write_text('{"degraded": "link a-b 12% slow"}')
    (tmp_path / "demo/ssgd/seed=3/DONE").unlink()
    RunDir(tmp_path / "demo/ssgd/seed=3").fail("out of memory")
    text = render_plain(build_comparison_table(summarise(load_results(tmp_path, "demo"))), width=80)
    assert "\x1b" not in text and max(map(len, text.splitlines())) <= 80
    for part in ("time to 80%", "relative to ssgd", "20 to 24", "2.39x", "of 12.0", "25/1/74%", "91.0 to 93.0"):
        assert part in text
    assert "Not counted: ssgd seed 3: failed: out of memory" in text
    assert "Degraded: ssgd seed 2: link a-b 12% slow" in text


def test_table_wraps_ranges_before_names(tmp_path: Path) -> None:
    for label in ("momentum_avg", "sparse_momentum_avg_"):
        for seed, time in enumerate((0.965, 1.021, 1.063), 1):  # a range of 13 characters
            sent = [(1.0, 358_900_000), (119.0, 64_200_000)]
            FakeRun(label, seed, [(time, 0.82 + seed / 100)], sent, [("w0", "compute", 0.0, 30.0)]).write(tmp_path)
        text = render_plain(build_comparison_table(summarise(load_results(tmp_path, "demo"))), width=80)
        assert f" {label} " in text and max(map(len, text.splitlines())) <= 80
        assert ("0.965 to 1.06" in text) == (label == "momentum_avg")  # otherwise wrapped


def test_table_does_not_truncate_long_cells(tmp_path: Path) -> None:
    for label, times in (("fedavg-with-ten-steps", (41.2, 44.2, 44.4)), ("ssgd", (96.5, 102.1, 106.3))):
        for seed, time in enumerate(times, 1):
            sent = [(1.0, 358_900_000), (119.0, 64_200_000)]
            FakeRun(label, seed, [(time, 0.82 + seed / 100)], sent, [("w0", "compute", 0.0, 30.0)]).write(tmp_path)
    text = render_plain(build_comparison_table(summarise(load_results(tmp_path, "demo"))), width=80)
    assert max(map(len, text.splitlines())) <= 80
    for part in ("41.2 to 44.4", "96.5 to 106", "2.31x", "of 423.1", "83.0 to 85.0"):
        assert part in text
    assert "\u2026" not in text
    # The name is wrapped over several lines of the first column.
    lines = [line[1:].split("  ")[0].strip() for line in text.splitlines()]
    assert "fedavg-with-ten-steps" in "".join(lines)


def test_control_needs_an_average_only_if_its_own_models_take_longer(tmp_path: Path) -> None:
    FakeRun("local", 1, [(20.0, 0.9)]).write(tmp_path)
    (control,) = summarise(load_results(tmp_path, "demo")).algorithms
    assert judge_control(control) == Verdict.NO_COMMUNICATION
    verdicts = {
        10.0: Verdict.NO_COMMUNICATION,
        20.0: Verdict.NO_COMMUNICATION,
        60.0: Verdict.ONE_AVERAGE,
        math.inf: Verdict.ONE_AVERAGE,
    }
    for own_time, verdict in verdicts.items():
        scores = {WORKERS: ScoreOutcome(own_time, final=0.9)}
        assert judge_control(replace(control, scores=scores)) == verdict
    # The workers' own models were not evaluated between 5 s and 60 s.
    for last_miss, verdict in ((5.0, Verdict.NO_COMMUNICATION), (20.0, Verdict.ONE_AVERAGE)):
        scores = {WORKERS: ScoreOutcome(60.0, final=0.9, last_miss=last_miss)}
        assert judge_control(replace(control, scores=scores)) == verdict


def test_algorithms_that_miss_the_target_rank_by_their_final_score(tmp_path: Path) -> None:
    for label, accuracy in (("a", 0.5), ("b", 0.7), ("c", 0.3)):
        FakeRun(label, 1, [(20.0, accuracy)]).write(tmp_path)
    assert [row.algorithm for row in summarise(load_results(tmp_path, "demo")).algorithms] == ["b", "a", "c"]
