"""The numbers of a comparison, against values derived by hand from made-up runs."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.measures.speedup import Speedup, compare, slowest
from testbed.analysis.measures.summary import Spread, spread, summarise
from testbed.record import load_results
from testbed.record.run_dir import RunFolder
from testbed.terminal.comparison_table import table
from testbed.terminal.console import as_text
from tests.support.result_factory import MadeUp, run_spec, three_against_three


def test_times_ranges_and_speedups(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    summary = summarise(load_results(tmp_path, "demo"))
    fedavg, ssgd = summary.algorithms
    assert (fedavg.algorithm, fedavg.time) == ("fedavg", Spread(22.0, 20.0, 24.0))
    assert (ssgd.algorithm, ssgd.time) == ("ssgd", Spread(55.0, 50.0, 66.0))
    # 55 / 22, 50 / 20 and 66 / 24: both are slow with the same seeds
    # Ratios 2.5, 2.5, 2.75: geometric mean 2.581, t margin 4.303 * 0.03177; rounding 0.0362 below and 0.0959 above.
    ends = pytest.approx((2.240, 3.050), abs=1e-3)
    assert (fedavg.speedup, ssgd.speedup) == (Speedup(2.5, "", ends), Speedup(1.0, "", (1.0, 1.0)))
    assert summary.baseline == "ssgd"
    named = summarise(load_results(tmp_path, "demo"), baseline="fedavg")
    speedup = named.algorithms[1].speedup
    assert speedup is not None and speedup.factor == 22 / 55


def test_bytes_rounds_samples_accuracy_and_shares(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    fedavg, ssgd = summarise(load_results(tmp_path, "demo")).algorithms
    # fedavg is there before its second message leaves at 30 s; ssgd has sent at 10 and 40 s by then.
    assert (fedavg.payload, fedavg.payload_to_target) == (2e6, 1e6)
    assert (ssgd.payload, ssgd.payload_to_target) == (12e6, 8e6)
    assert (fedavg.rounds, fedavg.samples) == (2, 640)  # its second model is there, after 320 samples each
    assert fedavg.final is not None and fedavg.final.middle == pytest.approx(0.92)
    assert (fedavg.final.low, fedavg.final.high) == (0.91, 0.93)
    assert fedavg.shares is not None and fedavg.shares["compute"] == pytest.approx(30 / 120)
    assert ssgd.shares is None


def test_censored_runs_bound_the_speedup_and_count_as_the_largest_number_of_bytes(tmp_path: Path) -> None:
    for seed, top in ((1, 0.9), (2, 0.9), (3, 0.5)):
        MadeUp("fast", seed, [(24.0, top)], [(20.0 * seed, 10)]).write(tmp_path)
        MadeUp("slow", seed, [(24.0, 0.5)]).write(tmp_path)
    fast, slow = summarise(load_results(tmp_path, "demo")).algorithms
    assert fast.time == Spread(24.0, 24.0, math.inf)
    assert fast.reached == 2
    assert fast.speedup == Speedup(5.0, ">")  # at least 120 / 24
    assert fast.payload_to_target == 10.0  # by then seed 1 had sent 10 bytes, seed 2 none, and one never arrived
    assert slow.speedup is None and slow.payload is None


def test_runs_that_end_after_some_rounds_each_have_their_own_time(tmp_path: Path) -> None:
    """Both take two rounds, which are over after 10 s and after 40 s, and both have arrived by then."""
    for label, time in (("quick", 8.0), ("slow", 30.0), ("mute", 20.0)):
        MadeUp(label, 1, [(time, 0.5 if label == "mute" else 0.9)]).write(tmp_path)
    found = load_results(tmp_path, "demo")
    specs = {run: replace(spec, horizon=replace(spec.horizon, rounds=2)) for run, spec in found.specs.items()}
    ended = pd.DataFrame({"algorithm": ["quick", "slow", "mute"], "seed": 1, "time": [10.0, 40.0, 25.0]})
    summary = summarise(replace(found, specs=specs, links=ended))
    assert [(one.time.middle, one.limit) for one in summary.algorithms] == [(8.0, 10.0), (30.0, 40.0), (math.inf, 25.0)]
    without_ports = replace(found, specs=specs)  # as on a network of one site: then the last model tells
    assert without_ports.ends == {("quick", 1): 8.0, ("slow", 1): 30.0, ("mute", 1): 20.0}


def test_algorithms_that_have_yet_to_run_are_told_from_failed_ones(tmp_path: Path) -> None:
    MadeUp("done", 1, [(24.0, 0.9)]).write(tmp_path)
    for label, why in (("failed", "out of memory"), ("stopped", "interrupted: KeyboardInterrupt")):
        folder = RunFolder.of(tmp_path, run_spec(label, 1))
        folder.begin(run_spec(label, 1), {})
        folder.fail(why)
    found = load_results(tmp_path, "demo", [(label, 1) for label in ("done", "failed", "stopped", "missing")])
    assert summarise(found).unfinished == ("stopped", "missing")


def test_a_run_without_any_evaluated_model_is_censored_not_lost(tmp_path: Path) -> None:
    MadeUp("fast", 1, [(24.0, 0.9)]).write(tmp_path)
    MadeUp("mute", 1, []).write(tmp_path)
    mute = summarise(load_results(tmp_path, "demo")).algorithms[1]
    assert (mute.algorithm, mute.seeds, mute.reached) == ("mute", 1, 0)
    assert mute.final is None and (mute.rounds, mute.samples) == (None, None)


def test_the_median_of_an_even_number_and_of_censored_times() -> None:
    assert spread([4.0, 1.0, 2.0, 10.0]) == Spread(3.0, 1.0, 10.0)
    assert spread([4.0, math.inf]) == Spread(math.inf, 4.0, math.inf)
    assert spread([1.0, 2.0, 6.0], "mean") == Spread(3.0, 1.0, 6.0)


def test_comparing_with_times_that_never_came() -> None:
    whole = (120.0, 120.0)
    assert compare(60.0, math.inf, whole) == Speedup(2.0, ">")
    assert compare(math.inf, 60.0, whole) == Speedup(0.5, "<")
    assert compare(math.inf, math.inf, whole) is None
    assert compare(0.0, 0.0, whole) == Speedup(1.0)


def test_nothing_is_known_of_one_that_had_less_time_than_the_other_took() -> None:
    """After its 30 s, all that can be said is that it would take longer than that."""
    assert compare(60.0, math.inf, (120.0, 30.0)) is None
    assert compare(math.inf, 60.0, (30.0, 120.0)) is None
    assert compare(20.0, math.inf, (120.0, 30.0)) == Speedup(1.5, ">")
    times, limits = {"early": math.inf, "a": 40.0, "b": 60.0}, {"early": 30.0, "a": 40.0, "b": 60.0}
    assert slowest(times, limits) == "b"
    assert slowest(times | {"c": math.inf}, limits | {"c": 90.0}) == "c"
    assert slowest({}, {}) == ""


def test_what_cannot_be_compared_is_refused(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    with pytest.raises(ValueError, match="baseline 'sgd' has no finished run"):
        summarise(load_results(tmp_path, "demo"), baseline="sgd")
    spec = tmp_path / "demo/ssgd/seed=1/spec.yaml"
    spec.write_text(spec.read_text().replace("time: 120.0", "time: 60.0"))
    with pytest.raises(ValueError, match="its runs ask for"):
        summarise(load_results(tmp_path, "demo"))


def test_the_plain_table_shows_everything_in_eighty_columns(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    (tmp_path / "demo/ssgd/seed=2/fidelity.json").write_text('{"degraded": "link a-b 12 % slow"}')
    (tmp_path / "demo/ssgd/seed=3/DONE").unlink()
    RunFolder(tmp_path / "demo/ssgd/seed=3").fail("out of memory")
    text = as_text(table(summarise(load_results(tmp_path, "demo"))), width=80)
    assert "\x1b" not in text and max(map(len, text.splitlines())) <= 80
    for part in ("time to 80 %", "over ssgd, the", "20.0 to 24.0", "2.39x", "of 12.0", "25/1/74 %", "91.0 to 93.0"):
        assert part in text
    assert "Not counted: ssgd seed 3: failed: out of memory" in text
    assert "Degraded: ssgd seed 2: link a-b 12 % slow" in text


def test_names_are_whole_where_ranges_can_give_way(tmp_path: Path) -> None:
    for label in ("momentum_avg", "sparse_momentum_avg_"):
        for seed, time in enumerate((96.5, 102.1, 106.3), 1):
            sent = [(1.0, 358_900_000), (119.0, 64_200_000)]
            MadeUp(label, seed, [(time, 0.82 + seed / 100)], sent, [("w0", "compute", 0.0, 30.0)]).write(tmp_path)
        text = as_text(table(summarise(load_results(tmp_path, "demo"))), width=80)
        assert f" {label} " in text and max(map(len, text.splitlines())) <= 80
        assert ("96.5 to 106.3" in text) == (label == "momentum_avg")  # else on two lines


def test_nothing_is_cut_off_where_numbers_and_names_are_long(tmp_path: Path) -> None:
    for label, times in (("fedavg-with-ten-steps", (41.2, 44.2, 44.4)), ("ssgd", (96.5, 102.1, 106.3))):
        for seed, time in enumerate(times, 1):
            sent = [(1.0, 358_900_000), (119.0, 64_200_000)]
            MadeUp(label, seed, [(time, 0.82 + seed / 100)], sent, [("w0", "compute", 0.0, 30.0)]).write(tmp_path)
    text = as_text(table(summarise(load_results(tmp_path, "demo"))), width=80)
    assert max(map(len, text.splitlines())) <= 80
    for part in ("41.2 to 44.4", "96.5 to 106.3", "2.31x", "of 423.1", "83.0 to 85.0"):
        assert part in text
    assert "\u2026" not in text
    # The name's column gives way: its lines, put together, are the name.
    lines = [line[1:].split("  ")[0].strip() for line in text.splitlines()]
    assert "fedavg-with-ten-steps" in "".join(lines)
