"""Energy to the target, of runs whose seconds and bytes are known."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.exports import comparison_frame, readable
from testbed.analysis.figures.energy import draw_energy, energy_to_accuracy
from testbed.analysis.measures.energy import energy_by_host, energy_frame, energy_until
from testbed.analysis.measures.summary import summarise
from testbed.analysis.measures.sweep import summarise_sweep
from testbed.analysis.report.build import write_page
from testbed.analysis.text.headline import answer, joules, kilojoules
from testbed.errors import UserError
from testbed.record import load_results
from testbed.record.energy import FILE, write_power
from testbed.record.results import Results
from testbed.spec.run import Failure
from testbed.spec.sections.power import Power
from tests.support.frame_factory import recorded
from tests.support.result_factory import run_spec, three_against_three

WORKER = Power(computing=10, waiting=3, sent=5e-6, received=4e-6)
WORKERS = {"w0": WORKER, "w1": WORKER}


@pytest.fixture
def results(tmp_path: Path) -> Results:
    """Until its target, worker w0 computes all the time under fedavg, and never under ssgd; w1 never does.

    Until then w0 has sent 1 MB under fedavg, and 8 MB under ssgd.
    """
    three_against_three(tmp_path)
    write_power(tmp_path / "demo", WORKERS)
    return load_results(tmp_path, "demo")


def test_seconds_times_watts_and_megabytes_times_joules(results: Results) -> None:
    """fedavg: 20, 22 and 24 s of 10 W and 3 W, and 5 J; ssgd: 50, 55 and 66 s of 3 W twice, and 40 J."""
    used = {one.algorithm: one.energy for one in summarise(results).algorithms}
    assert used["fedavg"] is not None and used["ssgd"] is not None
    assert used["fedavg"].by_seed == pytest.approx({1: 291, 2: 265, 3: 317})
    assert used["ssgd"].by_seed == pytest.approx({1: 370, 2: 340, 3: 436})
    assert used["fedavg"].whole == pytest.approx(30 * 10 + 90 * 3 + 120 * 3 + 2 * 5)


def test_a_server_counts_if_its_power_is_known(results: Results) -> None:
    """It waits for 22 s, and 1 MB of w0 has arrived after 11 s."""
    with_server = replace(results, power={**WORKERS, "ps": Power(0, 60, received=4e-6)})
    both = [energy_until(each, "fedavg", 1, [22.0])[0] for each in (results, with_server)]
    assert both == pytest.approx([291, 291 + 22 * 60 + 4])


def test_it_stands_in_answer_table_and_frames(results: Results) -> None:
    """Medians of 291 and 370 J; seed by seed ssgd takes 1.27, 1.28 and 1.38 times as much."""
    said = "fedavg takes the least energy to 80 %: 291 J, 1.27x [1.17, 1.51] less than ssgd."
    assert answer(summarise(results)).endswith(f" faster than ssgd. {said}")
    table = readable(results).set_index("algorithm")
    assert table["energy (kJ)"].to_dict() == {"fedavg": "0.291 [0.265, 0.317]", "ssgd": "0.37 [0.34, 0.436]"}
    tidy = comparison_frame(results).set_index(["quantity", "algorithm"])
    assert tidy.loc[("energy", "fedavg"), ["median", "factor"]].tolist() == pytest.approx([291, 370 / 291])
    swept = summarise_sweep("x", [({"joules": "1"}, results)]).frame()
    assert swept.set_index("algorithm")["joules"].to_dict() == pytest.approx({"fedavg": 291, "ssgd": 370})
    assert set(swept["joules_matrix"]) == {"1"}


def test_who_is_first_need_not_take_the_least(results: Results) -> None:
    """With 50 W for computing fedavg takes 1,100 + 66 + 5 J."""
    hungry = replace(results, power={"w0": replace(WORKER, computing=50), "w1": WORKER})
    assert "ssgd takes the least energy to 80 %: 370 J, 3.16x" in answer(summarise(hungry))


def test_without_the_key_nothing_tells_of_it(results: Results, tmp_path: Path) -> None:
    write_power(tmp_path / "demo", {})
    assert not (tmp_path / "demo" / FILE).exists()
    assert len(draw_energy(results, tmp_path)) == len([*tmp_path.glob("energy*")]) == 2
    plain = load_results(tmp_path, "demo")
    assert draw_energy(plain, tmp_path) == [*tmp_path.glob("energy*")] == []
    assert "energy" not in answer(summarise(plain)) and energy_to_accuracy(plain) is None
    assert not [name for name in readable(plain).columns if "energy" in name]
    assert "joules" not in summarise_sweep("x", [({}, plain)]).frame().columns
    assert energy_frame(plain).empty
    assert "over energy" not in write_page(plain, tmp_path / "plain.html").read_text()
    assert "over energy" in write_page(results, tmp_path / "known.html").read_text()


def test_the_figure_ends_at_the_energy_of_the_last_model(results: Results) -> None:
    """At 100 s fedavg has taken 30 * 10 + 70 * 3 + 100 * 3 + 10 J; ssgd 40 J and 6 W for 50 s, in its fastest run."""
    figure = energy_to_accuracy(results)
    assert figure is not None
    (axes,) = figure.axes
    ends = {line.get_label(): max(line.get_xdata()) for line in axes.lines}
    assert (ends["fedavg"], ends["ssgd"]) == pytest.approx((820, 340))


def test_overlaps_neighbours_and_the_dead() -> None:
    """w0 computes from 2 to 8 s, in two spans, and from 9 s until it dies at 20 s. One of its messages stays at home.

    A hundredth of each message crosses the network.
    """
    run = replace(run_spec("any", 1), failures=(Failure("w0", 20.0),))
    run = replace(run, workload=replace(run.workload, scale=0.01))
    spans = [("w0", "compute", "", 2.0, 6.0), ("w0", "compute", "", 4.0, 8.0), ("w0", "compute", "", 9.0)]
    messages = [("w0", "monitor@w0", "x", 1, 10_000, 1.0, 1.0), ("monitor@w0", "w1", "x", 1, 10_000, 5.0, 7.0)]
    found = energy_by_host(
        replace(recorded(run, spans=spans, messages=messages), power=WORKERS), "any", 1, [1.0, 5.0, 10.0, 50.0]
    ).set_index("node")
    assert found.loc["w0", "computing"].tolist() == [0, 3, 7, 17]
    assert found.loc["w0", "waiting"].tolist() == [1, 2, 3, 3]
    assert found.loc["w0", "sent"].tolist() == [0, 1e6, 1e6, 1e6]
    assert found.loc["w1", "received"].tolist() == [0, 0, 1e6, 1e6]
    assert found.loc["w1", "energy"].tolist() == pytest.approx([3, 15, 34, 154])


def test_a_damaged_file_is_named(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    (tmp_path / "demo" / FILE).write_text('{"w0": {"computing": 1}}')
    with pytest.raises(UserError, match=r"demo/energy\.json is damaged .*; remove it"):
        load_results(tmp_path, "demo")


def test_amounts_are_short() -> None:
    assert [joules(one) for one in (0.5, 291.4, 1234, 9e7, math.inf)] == ["0.5 J", "291 J", "1.23 kJ", "90 MJ", "-"]
    assert [kilojoules(one) for one in (0, 0.5, 52.3, 1234, 4.5e6)] == ["0", "< 0.001", "0.0523", "1.23", "4,500"]
