"""The figure: it exists, it repeats byte for byte, and its words are true."""

from __future__ import annotations

import sys
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest
from matplotlib.text import Annotation

from testbed.analysis.exports import export
from testbed.analysis.figures.comparison import draw, spaced, time_to_accuracy
from testbed.analysis.measures.summary import summarise
from testbed.analysis.text.caption import compute_in_words, network_in_words, seeds_in_words, subtitle, warnings
from testbed.analysis.text.workload import rates_in_words
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Site
from testbed.record import load_results
from testbed.record.run_dir import RunFolder
from testbed.spec.run import Compute, Jitter, SpeedChange, Stragglers
from testbed.terminal.comparison_table import table
from testbed.terminal.console import as_text
from tests.support.result_factory import MadeUp, run_spec, star, three_against_three


def test_drawn_twice_the_files_have_the_same_bytes(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    results = load_results(tmp_path, "demo")
    first, second = draw(results, tmp_path / "one"), draw(results, tmp_path / "two")
    assert [path.name for path in first] == ["time_to_accuracy.png", "time_to_accuracy.pdf"]
    assert [path.read_bytes() for path in first] == [path.read_bytes() for path in second]
    assert first[0].read_bytes().startswith(b"\x89PNG") and first[1].read_bytes().startswith(b"%PDF")
    assert b"CreationDate" not in first[1].read_bytes()
    assert "matplotlib.pyplot" not in sys.modules


def test_the_panels_show_the_curves_the_target_and_the_names(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    left, right = time_to_accuracy(load_results(tmp_path, "demo")).axes
    words = [text.get_text() for text in left.texts]
    assert {"fedavg", "80 %: 22.0 s", "ssgd", "80 %: 55.0 s", "target 80 %"} <= set(words)
    assert left.get_xlim() == (0.0, 120.0)
    assert left.get_xlabel() == "virtual time (s)" and right.get_xlabel().endswith("(MB)")


def test_the_target_s_name_covers_neither_a_curve_nor_a_ring(tmp_path: Path) -> None:
    """It stands at the left end, unless curves reach the target there."""

    def place(*curve: tuple[float, float]) -> tuple[float, float]:
        MadeUp("early", 1, list(curve)).write(tmp_path)
        left, *_ = time_to_accuracy(load_results(tmp_path, "demo")).axes
        (goal,) = (text for text in left.texts if text.get_text() == "target 80 %")
        assert isinstance(goal, Annotation)
        return goal.xy[0], goal.get_position()[1]  # share of the way to the right, points above the line

    above, below = 3, -10
    assert place((1.0, 0.1), (60.0, 0.9)) == (0, above)
    far, side = place((1.0, 0.1), (2.0, 0.95))
    assert far > 0.7 and side == above
    far, side = place((1.0, 0.1), (2.0, 0.95), (60.0, 0.81))  # along the line, just above it
    assert far > 0.7 and side == below


def test_long_names_end_before_the_numbers_of_the_next_panel(tmp_path: Path) -> None:
    for label in ("momentum_avg", "a_name_that_is_much_longer", "ssgd"):
        MadeUp(label, 1, [(1.0, 0.1), (20.0, 0.9)], [(0.5, 1000)]).write(tmp_path)
    left, right = time_to_accuracy(load_results(tmp_path, "demo")).axes
    names = {text.get_text(): text for text in left.texts}
    numbers = min(label.get_window_extent().x0 for label in right.get_yticklabels())
    assert max(text.get_window_extent().x1 for text in names.values()) < numbers
    assert names["ssgd"].get_fontsize() == 9.5  # which has room


def test_fourteen_names_do_not_overlap_and_each_has_its_line_s_dashes(tmp_path: Path) -> None:
    for number in range(14):
        MadeUp(f"a{number:02}", 1, [(1.0, 0.1), (20.0, 0.9)], [(0.5, 1000)]).write(tmp_path)
    left = time_to_accuracy(load_results(tmp_path, "demo")).axes[0]
    names = sorted(
        (text.get_window_extent() for text in left.texts if "target" not in text.get_text()), key=lambda box: box.y0
    )
    assert len(names) == 28  # each with a time below
    assert all(lower.y1 <= upper.y0 + 1 for lower, upper in pairwise(names))
    pieces = [line for line in left.lines if list(line.get_xdata()) == [1.03, 1.08]]
    assert [line.get_linestyle() for line in pieces] == ["-"] * 7 + ["--"] * 7


def test_without_messages_there_is_one_panel_and_without_models_none(tmp_path: Path) -> None:
    MadeUp("a", 1, []).write(tmp_path)
    with pytest.raises(ValueError, match="no evaluated snapshot"):
        time_to_accuracy(load_results(tmp_path, "demo"))
    MadeUp("b", 1, [(10.0, 0.5)]).write(tmp_path)
    results = load_results(tmp_path, "demo")
    assert len(time_to_accuracy(results).axes) == 1
    assert warnings(results) == ["No evaluated model: a"]


def test_the_subtitle_says_what_was_run(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    RunFolder.of(tmp_path, run_spec("ssgd", 9)).fail("out of memory")
    (tmp_path / "demo/ssgd/seed=2/fidelity.json").write_text('{"degraded": true}')
    results = load_results(tmp_path, "demo")
    assert [line.replace("\N{EN DASH}", "-") for line in subtitle(results)] == [
        "demo: 2 workers, star, 10-100 Mbit/s, RTT to the server 20-40 ms; "
        "mnist (iid), mlp, batch 32, lr 0.1, seeds 1-3",
        "virtual time: emulated network, Linux TCP (cubic, slow start after idle, buffers sized for the path), "
        "modelled compute 40 ms/step, slowdown 1-3x",
    ]
    assert warnings(results) == [
        "Not shown: 2 of 8 runs: fedavg seed 9 (missing), ssgd seed 9 (failed)",
        "Degraded, but shown: ssgd seed 2",
    ]


def test_the_subtitle_has_the_rates_that_scaled_ones_stand_for(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    results = load_results(tmp_path, "demo")
    load = replace(results.specs["ssgd", 1].workload, payload=5_000_000, scale=1 / 150)
    event = Event("moment", (("s", "w1"),), {"at": 9.0, "rate": 1e6})
    specs = {key: replace(run, workload=load, events=(event,)) for key, run in results.specs.items()}
    said = " ".join(subtitle(replace(results, specs=specs))).replace("\N{EN DASH}", "-")
    assert "demo: 2 workers, star, 1.5-15 Gbit/s, " in said and "from 9 s s to w1 at 150 Mbit/s" in said
    assert "weighs 5 MB on the network; to run faster, its payload and all rates were divided by 150" in said


def test_rates_that_only_some_algorithms_have_are_named() -> None:
    load = run_spec("a", 1).workload
    assert rates_in_words(load, dict.fromkeys("abcde", 0.1)) == "lr 0.1"
    assert rates_in_words(load, {**dict.fromkeys("abcd", 0.1), "e": 0.05}) == "lr 0.05 (e), 0.1 (others)"
    assert rates_in_words(load, {**dict.fromkeys("abc", 0.1), "e": 0.05}) == "lr 0.1 (a, b, c), 0.05 (e)"


def test_the_subtitle_says_whose_curve_is_a_mean_over_workers(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    results = load_results(tmp_path, "demo")
    assert len(subtitle(results)) == 2
    peers = results.metrics.assign(node=["w1" if version % 2 else "w2" for version in results.metrics["version"]])
    peers.loc[peers["algorithm"] == "ssgd", "node"] = "server"
    assert subtitle(replace(results, metrics=peers))[2:] == ["fedavg: mean score of the workers' own models"]


def test_what_other_code_has_made_is_marked_wherever_it_is_shown(tmp_path: Path) -> None:
    three_against_three(tmp_path)
    told = "ssgd: made by other code than fedavg: algorithms/ssgd.py"
    results = replace(load_results(tmp_path, "demo"), unlike=(told,))
    assert told in warnings(results)  # of which figures and the page show all
    assert told in " ".join(as_text(table(summarise(results)), width=200).split())
    _, markdown, latex = export(results, tmp_path / "paper")
    assert f"{told}." in markdown.read_text() and told in latex.read_text()


def test_the_network_in_words() -> None:
    lossy = replace(star((1e9,)).links[0], backward=Channel(0.5e9, 0.03, loss=0.01))
    network = replace(star((1e9,)), links=(lossy,), name="pair")
    said = network_in_words(network).replace("\N{EN DASH}", "-")
    assert said == "1 worker, pair, 500-1000 Mbit/s, RTT to the server 40 ms, loss 0-1 %"
    flat = Network("lan", (Site("s", ("a", "b"), Channel(1e6, 0.005)),), (), ("a", "b"))
    assert network_in_words(flat) == "2 workers, lan, 1 Mbit/s, RTT 10 ms"


def test_the_speed_of_workers_in_words() -> None:
    changes = (SpeedChange(1.0, 0, 2.0), SpeedChange(5.0, 0, 3.0))
    compute = Compute(0.042, (1.0,), Jitter("pareto", alpha=2.0), 0.01, Stragglers(5.0, 10.0, 60.0), changes)
    assert compute_in_words(compute) == (
        "modelled compute 42 ms/step (10 ms for any batch size), pareto jitter, stragglers 5x, 1 worker changing speed"
    )


def test_seeds_in_words() -> None:
    said = [seeds_in_words(seeds) for seeds in ([4], [2, 1], [3, 1, 2], [1, 4, 9])]
    assert said == ["seed 4", "seeds 1, 2", "seeds 1\N{EN DASH}3", "seeds 1, 4, 9"]


def test_names_are_pushed_apart_and_stay_inside() -> None:
    assert spaced({"a": 0.2, "b": 0.8}, 0.1) == pytest.approx({"a": 0.2, "b": 0.8})
    assert spaced({"a": 0.5, "b": 0.52}, 0.1) == pytest.approx({"a": 0.46, "b": 0.56})
    assert spaced({"a": 0.98, "b": 0.99}, 0.1) == pytest.approx({"a": 0.9, "b": 1.0})
    crowd = spaced({str(i): 0.5 for i in range(21)}, 0.1)
    assert sorted(crowd.values()) == pytest.approx([i / 20 for i in range(21)])


def test_a_logarithmic_axis_of_bytes_begins_where_a_line_comes_into_view(tmp_path: Path) -> None:
    # Scores below 60 % are out of view: "thrifty" comes into it after 2 MB, of which 1 kB was sent at first.
    MadeUp("thrifty", 1, [(1.0, 0.1), (20.0, 0.7), (30.0, 0.85)], [(0.5, 1000), (10.0, 1_999_000)]).write(tmp_path)
    MadeUp("lavish", 1, [(1.0, 0.1), (20.0, 0.7), (30.0, 0.85)], [(10.0, 90_000_000)]).write(tmp_path)
    _, over_bytes = time_to_accuracy(load_results(tmp_path, "demo")).axes
    assert over_bytes.get_xscale() == "log"
    assert over_bytes.get_xlim()[0] == pytest.approx(2 / 1.5)
