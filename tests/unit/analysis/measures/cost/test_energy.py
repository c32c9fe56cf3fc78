"""Tests for energy to target, using runs with known durations and byte counts."""

import math
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison, summarise, summarise_sweep
from testbed.analysis.exports import format_comparison
from testbed.analysis.figures.energy import plot_energy_to_accuracy, save_energy_figure
from testbed.analysis.measures.cost.energy import build_energy_frame, compute_energy, compute_host_energy
from testbed.analysis.quantities import format_joules, format_kilojoules
from testbed.analysis.report.build import write_report
from testbed.analysis.text.headline import format_headline
from testbed.errors import UserError
from testbed.record import load_results
from testbed.record.annotations.energy import FILE, write_power
from testbed.record.results import Results
from testbed.runner.reporting.generated_files import finish_report
from testbed.spec.run import Failure
from testbed.spec.sections.power import Power
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import make_run_spec, write_demo_results

WORKER = Power(computing=10, waiting=3, sent=5e-6, received=4e-6)
WORKERS = {"w0": WORKER, "w1": WORKER}


@pytest.fixture
def results(tmp_path: Path) -> Results:
    """Runs in which, up to the target, w0 always computes with fedavg and never with ssgd. w1 is always idle.

    By then w0 has sent 1 MB with fedavg and 8 MB with ssgd.
    """
    write_demo_results(tmp_path)
    write_power(tmp_path / "demo", WORKERS)
    return load_results(tmp_path, "demo")


def test_energy_sums_compute_idle_and_traffic(results: Results) -> None:
    """FedAvg uses (10 + 3) W for 20, 22 and 24 s plus 5 J. SSGD uses (3 + 3) W for 50, 55 and 66 s plus 40 J."""
    energy = {result.algorithm: result.energy for result in summarise(results).algorithms}
    assert energy["fedavg"] is not None and energy["ssgd"] is not None
    assert energy["fedavg"].by_seed == pytest.approx({1: 291, 2: 265, 3: 317})
    assert energy["ssgd"].by_seed == pytest.approx({1: 370, 2: 340, 3: 436})
    assert energy["fedavg"].total == pytest.approx(30 * 10 + 90 * 3 + 120 * 3 + 2 * 5)


def test_includes_server_with_power_model(results: Results) -> None:
    """The server is idle for 22 s and receives 1 MB at 11 s."""
    with_server = replace(results, power={**WORKERS, "ps": Power(0, 60, received=4e-6)})
    totals = [compute_energy(case, "fedavg", 1, [22.0])[0] for case in (results, with_server)]
    assert totals == pytest.approx([291, 291 + 22 * 60 + 4])


@pytest.mark.exhaustive
def test_energy_appears_in_headline_table_and_frames(results: Results) -> None:
    """The medians are 291 J and 370 J, and the per-seed ratios 1.27, 1.28 and 1.38."""
    expected = "FedAvg uses the least energy, 291 J; SSGD uses 370 J."
    assert format_headline(summarise(results)).endswith(expected)
    table = format_comparison(results).set_index("algorithm")
    assert table["energy (kJ)"].to_dict() == {"fedavg": "0.291 [0.265, 0.317]", "ssgd": "0.37 [0.34, 0.436]"}
    tidy = Comparison(results).frame.set_index(["quantity", "algorithm"])
    assert tidy.loc[("energy", "fedavg"), ["median", "factor"]].tolist() == pytest.approx([291, 370 / 291])
    frame = summarise_sweep("x", [({"joules": "1"}, results)]).to_frame()
    assert frame.set_index("algorithm")["joules"].to_dict() == pytest.approx({"fedavg": 291, "ssgd": 370})
    assert set(frame["joules_matrix"]) == {"1"}


@pytest.mark.exhaustive
def test_fastest_algorithm_can_use_more_energy(results: Results) -> None:
    """At 50 W of compute power, FedAvg uses 1,100 + 66 + 5 J."""
    high_power = replace(results, power={"w0": replace(WORKER, computing=50), "w1": WORKER})
    assert "SSGD uses the least energy, 370 J; FedAvg uses 1.17 kJ" in format_headline(summarise(high_power))


@pytest.mark.exhaustive
def test_omits_energy_without_power_model(results: Results, tmp_path: Path) -> None:
    write_power(tmp_path / "demo", {})
    assert not (tmp_path / "demo" / FILE).exists()
    paths = save_energy_figure(results, tmp_path)
    assert len(paths) == 2 and len([*tmp_path.glob("energy*")]) == 3  # and a caption
    finish_report(tmp_path, "", paths)  # only the files of an earlier report are removed
    no_power = load_results(tmp_path, "demo")
    assert save_energy_figure(no_power, tmp_path) == []
    finish_report(tmp_path, "", [])
    assert not [*tmp_path.glob("energy*")]
    assert "energy" not in format_headline(summarise(no_power)) and plot_energy_to_accuracy(no_power) is None
    assert not [name for name in format_comparison(no_power).columns if "energy" in name]
    assert "joules" not in summarise_sweep("x", [({}, no_power)]).to_frame().columns
    assert build_energy_frame(no_power).empty
    assert "vs energy" not in write_report(no_power, tmp_path / "plain.html").read_text()
    assert "vs energy" in write_report(results, tmp_path / "known.html").read_text()


@pytest.mark.exhaustive
def test_curves_end_at_last_evaluation(results: Results) -> None:
    """At 100 s FedAvg has used 30 * 10 + 70 * 3 + 100 * 3 + 10 J. The longest SSGD run uses 40 + 6 * 66 J."""
    figure = plot_energy_to_accuracy(results)
    assert figure is not None
    (axes,) = figure.axes
    ends = {line.get_label(): max(line.get_xdata()) for line in axes.lines}
    assert (ends["fedavg"], ends["ssgd"]) == pytest.approx((820, 436))


def test_overlapping_spans_local_messages_and_host_failure() -> None:
    """Worker w0 computes from 2 s to 8 s in two overlapping spans, and from 9 s until it fails at 20 s.

    One of its messages is host-local. Message sizes are scaled by 0.01.
    """
    run = replace(make_run_spec("any", 1), failures=(Failure("w0", 20.0),))
    run = replace(run, workload=replace(run.workload, scale=0.01))
    spans = [("w0", "compute", "", 2.0, 6.0), ("w0", "compute", "", 4.0, 8.0), ("w0", "compute", "", 9.0)]
    messages = [("w0", "monitor@w0", "x", 1, 10_000, 1.0, 1.0), ("monitor@w0", "w1", "x", 1, 10_000, 5.0, 7.0)]
    frame = compute_host_energy(
        replace(make_run_results(run, spans=spans, messages=messages), power=WORKERS), "any", 1, [1.0, 5.0, 10.0, 50.0]
    ).set_index("node")
    assert frame.loc["w0", "computing"].tolist() == [0, 3, 7, 17]
    assert frame.loc["w0", "waiting"].tolist() == [1, 2, 3, 3]
    assert frame.loc["w0", "sent"].tolist() == [0, 1e6, 1e6, 1e6]
    assert frame.loc["w1", "received"].tolist() == [0, 0, 1e6, 1e6]
    assert frame.loc["w1", "energy"].tolist() == pytest.approx([3, 15, 34, 154])


def test_reports_corrupt_power_file(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    (tmp_path / "demo" / FILE).write_text('{"w0": {"computing": 1}}')
    with pytest.raises(UserError, match=r"demo/energy\.json is corrupt .*; remove it"):
        load_results(tmp_path, "demo")


def test_formats_energy() -> None:
    assert [format_joules(value) for value in (0.5, 291.4, 1234, 9e7, math.inf)] == [
        "0.5 J",
        "291 J",
        "1.23 kJ",
        "90 MJ",
        "-",
    ]
    assert [format_kilojoules(value) for value in (0, 0.5, 52.3, 1234, 4.5e6)] == [
        "0",
        "< 0.001",
        "0.0523",
        "1.23",
        "4,500",
    ]
