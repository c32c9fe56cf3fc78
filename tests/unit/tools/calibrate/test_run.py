"""Tests for calibration errors, their storage and their applicability."""

import io
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from testbed.analysis.checks.simulation import format_sim_caveat
from testbed.network.model import Tcp
from testbed.record import load_results
from testbed.record.annotations.calibration import (
    FILE,
    Calibration,
    EventTiming,
    hash_settings,
    read_calibration,
    write_calibration,
)
from testbed.record.results import Results
from testbed.spec.horizon import Horizon
from testbed.spec.run import Failure, FlowModel, Workload
from testbed.tools.calibrate.errors import compare_engines, compare_probes, compare_runs
from testbed.tools.calibrate.terminal import build_calibration_table
from tests.support.result_factory import FakeRun, build_star, make_run_spec


def as_simulated(run: FakeRun) -> FakeRun:
    return replace(run, engine="sim", flow_model="today")


def as_emulated(run: FakeRun) -> FakeRun:
    return replace(run, experiment="demo-virtual")


def make_target(label: str, sim: float | None, virtual: float | None) -> EventTiming:
    return EventTiming("target", label, "", 0, sim, virtual)


def make_calibration(*rows: EventTiming, settings: str = "", flow_model: str = "today") -> Calibration:
    return Calibration("demo", 1, "80%", settings, flow_model, rows)


def make_spans(**ends: list[float]) -> list[tuple[str, str, float, float]]:
    """Return compute spans that end at the given times, plus one receive span per node."""
    spans = [(node, "compute", end - 0.5, end) for node, times in ends.items() for end in times]
    return [*spans, *((node, "recv", 0.0, 99.0) for node in ends)]


def write_pair(results: Path, sim: FakeRun, virtual: FakeRun) -> tuple[Results, Results]:
    sim.write(results)
    virtual.write(results)
    return load_results(results, sim.experiment), load_results(results, virtual.experiment)


def write_example(results: Path) -> tuple[Results, Results]:
    """Write one run per engine. Sim vs. virtual: target at 42/40 s, w0's step 3 at 3.3/3 s, w1's step 1 at 2/2.5 s."""
    sim = as_simulated(
        FakeRun("ssgd", 1, [(10.0, 0.5), (42.0, 0.8)], spans=make_spans(w0=[1.0, 2.0, 3.3], w1=[2.0, 5.0]))
    )
    virtual = as_emulated(
        FakeRun("ssgd", 1, [(10.0, 0.5), (40.0, 0.81)], spans=make_spans(w0=[1.0, 2.5, 3.0, 4.0], w1=[2.5]))
    )
    return write_pair(results, sim, virtual)


@pytest.mark.parametrize(
    ("sim", "virtual", "error"),
    [(11.0, 10.0, 0.1), (9.0, 10.0, -0.1), (None, 10.0, None), (10.0, None, None), (None, None, None),
     (0.0, 0.0, 0.0), (0.0, 4.0, -1.0), (4.0, 0.0, float("inf"))],
)  # fmt: skip
def test_error_is_relative_to_emulated_time(sim: float | None, virtual: float | None, error: float | None) -> None:
    actual = make_target("ssgd", sim, virtual).error
    assert actual == (None if error is None else pytest.approx(error))


def test_worst_selects_largest_absolute_error() -> None:
    small, early, late = make_target("a", 10.1, 10.0), make_target("b", 7.0, 10.0), make_target("c", 12.0, 10.0)
    probe = EventTiming("probe", "into-one", "w0", 3, 5.0, 10.0)
    calibration = make_calibration(small, early, late, probe)
    assert calibration.labels == ["a", "b", "c"]
    assert calibration.find_max_error("target") == early
    assert calibration.find_max_error("target", ["a", "c"]) == late
    assert calibration.find_max_error("worker") is None
    assert calibration.find_max_error("probe", ["a"]) == probe  # probes belong to the network, not to an algorithm


def test_worst_handles_missing_events() -> None:
    never, lost = make_target("a", None, None), make_target("b", None, 10.0)
    assert make_calibration(never, lost, make_target("c", 90.0, 10.0)).find_max_error("target") == lost
    assert make_calibration(never).find_max_error("target") is None


def test_digest_covers_shared_settings() -> None:
    run = make_run_spec("ssgd", 1)
    same = replace(make_run_spec("fedavg", 3, "demo-sim"), engine="sim")
    assert hash_settings(same) == hash_settings(run)
    changed: list[dict[str, Any]] = [
        {"network": build_star((10e6, 99e6))}, {"tcp": Tcp("reno")}, {"failures": (Failure("w0", 3.0),)},
        {"compute": replace(run.compute, step=0.05)}, {"horizon": replace(run.horizon, time=60.0)},
        {"workload": replace(run.workload, lr=0.2)}, {"sim": FlowModel(slow_start=False)},
    ]  # fmt: skip
    digests = {hash_settings(replace(run, **change)) for change in changed}
    assert len(digests - {hash_settings(run)}) == len(changed)


def test_supports_per_algorithm_learning_rates() -> None:
    runs = [
        replace(make_run_spec(label, 1), workload=Workload("mnist", "mlp", 32, lr))
        for label, lr in (("a", 0.1), ("b", 0.2))
    ]
    calibration = make_calibration(
        make_target("a", 1.0, 1.0), make_target("b", 1.0, 1.0), settings=" ".join(map(hash_settings, runs))
    )
    assert calibration.find_mismatch(runs, ["today"]) == ""
    assert calibration.find_mismatch([make_run_spec("a", 1)], ["today"]) == ""
    other = replace(runs[0], workload=replace(runs[0].workload, lr=0.3))
    assert calibration.find_mismatch([other], ["today"]) == "the calibration used different settings"


def test_calibration_round_trips(tmp_path: Path) -> None:
    assert read_calibration(tmp_path) is None
    calibration = make_calibration(
        make_target("ssgd", 11.0, None), EventTiming("probe", "into-one", "w0", 3, 5.0, 10.0)
    )
    assert write_calibration(tmp_path, calibration) == tmp_path / "calibration.json"
    assert read_calibration(tmp_path) == calibration


@pytest.mark.parametrize("text", ["{", "[]", "3", '{"seed": 1}', '{"seconds": 1}'])
def test_corrupt_calibration_does_not_block_loading(tmp_path: Path, text: str) -> None:
    write_example(tmp_path)
    (tmp_path / "demo" / FILE).write_text(text)
    with pytest.raises(ValueError, match=r"calibration\.json is corrupt or incompatible"):
        read_calibration(tmp_path / "demo")
    actual = load_results(tmp_path, "demo")
    assert len(actual.metrics) == 2
    assert format_sim_caveat(actual) == (
        "Not calibrated: calibration.json is corrupt or incompatible; run testbed calibrate again"
    )


def test_compares_target_and_last_common_step(tmp_path: Path) -> None:
    assert compare_runs(*write_example(tmp_path), seed=1, horizon=Horizon(120.0, 2.0, 0.8)) == [
        EventTiming("target", "ssgd", "", 0, 42.0, 40.0),
        EventTiming("worker", "ssgd", "w0", 3, 3.3, 3.0),
        EventTiming("worker", "ssgd", "w1", 1, 2.0, 2.5),
    ]


def test_worker_without_steps_has_no_time(tmp_path: Path) -> None:
    sim = as_simulated(FakeRun("ssgd", 1, [(10.0, 0.5)], spans=make_spans(w0=[1.0])))
    virtual = as_emulated(FakeRun("ssgd", 1, [(10.0, 0.5)], spans=make_spans(w0=[1.0], w1=[7.0, 8.0])))
    assert compare_runs(*write_pair(tmp_path, sim, virtual), seed=1, horizon=Horizon(120.0, 2.0, 0.8)) == [
        make_target("ssgd", None, None),
        EventTiming("worker", "ssgd", "w0", 1, 1.0, 1.0),
        EventTiming("worker", "ssgd", "w1", 0, None, 7.0),
    ]


def test_ignores_other_seeds_and_unpaired_runs(tmp_path: Path) -> None:
    as_simulated(FakeRun("ssgd", 2, [(3.0, 0.9)], spans=make_spans(w0=[0.7]))).write(tmp_path)
    as_simulated(FakeRun("fedavg", 1, [(3.0, 0.9)])).write(tmp_path)
    rows = compare_runs(*write_example(tmp_path), seed=1, horizon=Horizon(120.0, 2.0, 0.8))
    assert [(row.label, row.sim) for row in rows] == [("ssgd", 42.0), ("ssgd", 3.3), ("ssgd", 2.0)]


def test_probes_compare_last_common_message(tmp_path: Path) -> None:
    sim = as_simulated(
        FakeRun("into-one", 1, [(0.0, 0.1)], arrivals=[("w1", 2.0), ("w0", 1.0), ("w1", 4.0), ("w0", 3.0)])
    )
    virtual = as_emulated(FakeRun("into-one", 1, [(0.0, 0.1)], arrivals=[("w0", 1.5), ("w1", 2.5), ("w0", 6.0)]))
    assert compare_probes(*write_pair(tmp_path, sim, virtual), seed=1) == [
        EventTiming("probe", "into-one", "w0", 2, 3.0, 6.0),
        EventTiming("probe", "into-one", "w1", 1, 2.0, 2.5),
    ]


def test_ignores_failed_probes_and_other_seeds(tmp_path: Path) -> None:
    for seed, late in ((1, 0.0), (2, 50.0)):
        for engine, time in ((as_simulated, 3.0), (as_emulated, 4.0)):
            engine(FakeRun("into-one", seed, [(0.0, 0.1)], arrivals=[("w0", late + time)])).write(tmp_path)
    as_simulated(FakeRun("both", 1, [(0.0, 0.1)], arrivals=[("w0", 3.0)])).write(tmp_path)
    as_emulated(FakeRun("both", 1, [(0.0, 0.1)])).write(tmp_path).path.joinpath("DONE").unlink()
    pair = [load_results(tmp_path, name) for name in ("demo", "demo-virtual")]
    assert compare_probes(pair[0], pair[1], 1) == [EventTiming("probe", "into-one", "w0", 1, 3.0, 4.0)]


def test_requires_simulated_run_with_seed(tmp_path: Path) -> None:
    pair = write_example(tmp_path)
    calibration = compare_engines(pair, [], 1)
    assert (calibration.experiment, calibration.target_label, calibration.flow_model) == ("demo", "80%", "today")
    assert calibration.settings == hash_settings(make_run_spec("ssgd", 9))
    with pytest.raises(ValueError, match="cannot calibrate demo: no finished run with seed 2"):
        compare_engines(pair, [], 2)


def test_table_highlights_large_errors() -> None:
    rows = (
        make_target("ssgd", 42.0, 40.0), EventTiming("worker", "ssgd", "w0", 1, 7.0, 10.0),
        make_target("fedavg", None, None), EventTiming("worker", "fedavg", "w1", 0, None, 7.0),
        EventTiming("probe", "into-one", "w1", 2, 5.0, 5.0),
    )  # fmt: skip
    coloured = io.StringIO()
    Console(file=coloured, width=80, color_system="standard", force_terminal=True).print(
        build_calibration_table(make_calibration(*rows))
    )
    lines = coloured.getvalue().splitlines()
    plain = io.StringIO()
    Console(file=plain, width=80).print(build_calibration_table(make_calibration(*rows)))
    plain_lines = [" ".join(line.split()) for line in plain.getvalue().splitlines()]
    assert "demo: sim vs virtual engine, seed 1" in plain_lines
    expected = [
        "ssgd time to 80% 42.00 s 40.00 s +5.0%", "w0: 1 step 7.00 s 10.00 s -30.0%",
        "fedavg time to 80% never never -", "w1: 0 steps never 7.00 s !",
        "into-one w1: 2 messages 5.00 s 5.00 s +0.0%",
    ]  # fmt: skip
    assert [line for line in plain_lines if line in expected] == expected
    red = [line for line in lines if "\x1b[1;31m" in line]
    assert ["-30.0%" in red[0], "!" in red[1], len(red)] == [True, True, 2]


def test_emulated_results_need_no_calibration(tmp_path: Path) -> None:
    assert format_sim_caveat(write_example(tmp_path)[1]) == ""


def test_caption_reports_calibration_status(tmp_path: Path) -> None:
    pair = write_example(tmp_path)
    assert format_sim_caveat(pair[0]) == "Not calibrated against emulation; run testbed calibrate"
    write_calibration(tmp_path / "demo", compare_engines(pair, [], 1))
    assert format_sim_caveat(load_results(tmp_path, "demo")) == (
        "Compared with emulation (seed 1): time to 80% off by up to +5.0%, worker times off by up to -20.0%"
    )


def test_caption_reports_events_on_one_engine_only(tmp_path: Path) -> None:
    write_example(tmp_path)
    settings = hash_settings(make_run_spec("ssgd", 1))
    probe = EventTiming("probe", "into-one", "w0", 1, 3.0, None)
    write_calibration(tmp_path / "demo", make_calibration(make_target("ssgd", None, 40.0), probe, settings=settings))
    assert format_sim_caveat(load_results(tmp_path, "demo")) == (
        "Compared with emulation (seed 1): time to 80% of ssgd available only on the virtual engine, "
        "bulk probes of into-one available only on the sim engine"
    )


def test_detects_inapplicable_calibration(tmp_path: Path) -> None:
    pair = write_example(tmp_path)
    good = compare_engines(pair, [], 1)

    def get_mismatch(calibration: Calibration) -> str:
        write_calibration(tmp_path / "demo", calibration)
        actual = format_sim_caveat(load_results(tmp_path, "demo"))
        return actual.removeprefix("Not calibrated: ").removesuffix("; run testbed calibrate again")

    other = hash_settings(make_run_spec("ssgd", 1, network=build_star((10e6, 99e6))))
    assert get_mismatch(replace(good, settings=other)) == "the calibration used different settings"
    assert (
        get_mismatch(replace(good, flow_model="old")) == "the calibration used a different revision of the flow model"
    )
    as_simulated(FakeRun("fedavg", 1, [(3.0, 0.9)])).write(tmp_path)
    assert get_mismatch(good) == "the calibration does not cover fedavg"


@pytest.mark.parametrize("sim", [0.0, 0.000005])
def test_a_probe_of_microseconds_has_no_relative_error(sim: float) -> None:
    lan = EventTiming("probe", "into-one", "w1", 10, sim, 0.00001)
    wan = EventTiming("probe", "into-one", "w2", 10, 0.153, 0.15)
    calibration = make_calibration(lan, wan)
    assert calibration.find_max_error("probe") == wan
    errors = build_calibration_table(calibration).columns[-1].cells
    assert list(map(str, errors)) == ["too short", "+2.0%"]

    delayed = replace(lan, virtual=0.2)
    assert make_calibration(delayed, wan).find_max_error("probe") == delayed
