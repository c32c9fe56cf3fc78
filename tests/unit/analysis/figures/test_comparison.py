"""Tests for the main comparison figure and its caption."""

import subprocess
import sys
from dataclasses import replace
from io import BytesIO
from itertools import combinations
from pathlib import Path

import pytest
from matplotlib.axes import Axes
from matplotlib.colors import same_color
from matplotlib.figure import Figure
from matplotlib.text import Annotation, Text
from PIL import Image

from testbed.analysis.bottleneck.bottleneck import Bottleneck, Cause
from testbed.analysis.comparison import Comparison, summarise
from testbed.analysis.exports import export
from testbed.analysis.figures.comparison import plot_time_to_accuracy, save_comparison
from testbed.analysis.figures.drawing.png import render_png
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import RED
from testbed.analysis.text.caption import format_seeds
from testbed.analysis.text.environment import describe_network
from testbed.analysis.text.explanation import describe_bottleneck
from testbed.analysis.text.phrases.settings import list_compute_phrases
from testbed.analysis.text.setup import format_setup
from testbed.analysis.text.workload import list_learning_rates
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Site
from testbed.record import load_results
from testbed.record.caveat import Caveat
from testbed.record.run_dir import RunDir
from testbed.spec.run import AlgorithmConfig, Compute, Jitter, SpeedChange, Stragglers
from testbed.terminal.comparison_table import build_comparison_table
from testbed.terminal.console import render_plain
from tests.support.result_factory import FakeRun, build_star, make_run_spec, write_demo_results
from tests.support.result_warnings import list_warnings
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

UNTUNED = "Hyperparameters are untuned; add tune: {trials: 12} before quoting speedups"


def test_output_is_reproducible(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    first, second = save_comparison(results, tmp_path / "one"), save_comparison(results, tmp_path / "two")
    assert [path.name for path in first] == ["time_to_accuracy.png", "time_to_accuracy.pdf"]
    assert [path.read_bytes() for path in first] == [path.read_bytes() for path in second]
    assert first[0].read_bytes().startswith(b"\x89PNG") and first[1].read_bytes().startswith(b"%PDF")
    assert b"CreationDate" not in first[1].read_bytes()
    assert (tmp_path / "one/time_to_accuracy.txt").read_text().startswith("FedAvg reaches 80% first, in 22 s. The")


def test_saving_does_not_import_pyplot(tmp_path: Path) -> None:
    """A new process is needed, because the libraries of other tests import pyplot."""
    write_demo_results(tmp_path)
    script = """
import sys
from pathlib import Path

from testbed.analysis.figures.comparison import save_comparison
from testbed.record import load_results

save_comparison(load_results(Path.cwd(), "demo"), Path("figures"))
assert "matplotlib.pyplot" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, check=True, timeout=TIMEOUT)
    assert (tmp_path / "figures/time_to_accuracy.png").exists()


def test_png_has_the_pixels_and_resolution_of_matplotlib() -> None:
    figure = Figure(figsize=(1.013, 0.29))
    figure.text(0.1, 0.3, "Text", color="#D55E00")
    expected = BytesIO()
    figure.savefig(expected, format="png", dpi=200)
    ours, theirs = Image.open(BytesIO(render_png(figure, 200))), Image.open(expected)
    assert (ours.size, ours.info["dpi"], ours.tobytes()) == (theirs.size, theirs.info["dpi"], theirs.tobytes())


def read_texts(axes: Axes) -> list[str]:
    return [text.get_text() for text in axes.texts]


def test_shows_network_curves_and_times(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    figure = plot_time_to_accuracy(load_results(tmp_path, "demo"))
    network, curves, bars = figure.axes
    assert network.get_title(loc="left") == "Network (Mbit/s, RTT)"
    assert {"10\n20 ms", "100\n40 ms"} <= set(read_texts(network))
    assert curves.get_xlim() == (0.0, 120.0) and "target 80%" in read_texts(curves)
    assert (curves.get_xlabel(), bars.get_xlabel()) == ("Training time (s)", "Time to 80% accuracy (s)")
    assert [bar.get_width() for bar in bars.patches] == [22, 55]
    dots = [sorted(line.get_xdata()) for line in bars.lines if line.get_linestyle() == "None"]
    assert dots == [[20, 22, 24], [50, 55, 66]]
    assert {"FedAvg", "22 s (significant lead)", "SSGD", "55 s"} <= set(read_texts(bars))
    (title,), (footnote,) = ([text.get_text() for text in figure.subfigs[index].texts] for index in (0, 2))
    assert "\n" not in title + footnote and "3 seeds" in footnote


def test_marks_ties_missed_targets_and_failures(tmp_path: Path) -> None:
    for seed, time in ((1, 20.0), (2, 24.0)):
        FakeRun("a", seed, [(time, 0.9)]).write(tmp_path)
        FakeRun("b", seed, [(45.0 - time, 0.9)]).write(tmp_path)
        FakeRun("slow", seed, [(time, 0.7)]).write(tmp_path)
        RunDir.for_run(tmp_path, make_run_spec("broken", seed)).fail("out of memory")
    results = load_results(tmp_path, "demo")
    figure = plot_time_to_accuracy(results)
    expected = {"22 s (too close to call)", "23 s (too close to call)", "> 120 s", "ends at 70.0%", "broken", "failed"}
    assert expected <= set(read_texts(figure.axes[2]))
    assert figure.subfigs[2].texts[0].get_text().startswith("Not shown: 2 of 8 runs")
    bars = plot_time_to_accuracy(results.only([("slow", 1), ("slow", 2)])).axes[2]
    assert bars.get_xlabel() == "Final test accuracy" and bars.patches[0].get_width() == pytest.approx(0.7)


@pytest.mark.parametrize(
    "cause, subject, red", [("bandwidth", "s0>centre", "10\n20 ms"), ("straggler", "w1", "s1\nw1\n120 ms/step")]
)
def test_marks_the_bottleneck_of_the_slowest(cause: Cause, subject: str, red: str, tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    comparison = Comparison(load_results(tmp_path, "demo"))
    comparison.bottlenecks = {"ssgd": Bottleneck(cause, 0.6, subject, 10e6)}
    network, _, bars = plot_time_to_accuracy(comparison).axes
    assert f"limited by {describe_bottleneck(comparison, 'ssgd', brief=True)}" in read_texts(bars)
    boxed = [text for text in network.texts if text.get_bbox_patch()]
    colours = {text.get_text(): (text.get_color(), text.get_bbox_patch().get_facecolor()) for text in boxed}
    assert [text for text, pair in colours.items() if any(same_color(colour, RED) for colour in pair)] == [red]
    assert any(
        "Red marks the bottleneck of SSGD" in text.get_text() for text in network.get_figure(root=True).findobj(Text)
    )


def test_target_label_avoids_curves(tmp_path: Path) -> None:
    """The label is at the left end unless a curve crosses the target there."""

    def locate_label(*curve: tuple[float, float]) -> tuple[float, float]:
        FakeRun("early", 1, list(curve)).write(tmp_path)
        curves = plot_time_to_accuracy(load_results(tmp_path, "demo")).axes[1]
        (goal,) = (text for text in curves.texts if text.get_text() == "target 80%")
        assert isinstance(goal, Annotation)
        return goal.xy[0], goal.get_position()[1]  # x as an axes fraction, y offset in points

    above, below = 3, -10
    assert locate_label((1.0, 0.1), (60.0, 0.9)) == (0, above)
    x, offset = locate_label((1.0, 0.1), (16.0, 0.95))
    assert x > 0.7 and offset == above
    x, offset = locate_label((1.0, 0.1), (16.0, 0.95), (60.0, 0.81))  # the curve stays just above the target
    assert x > 0.7 and offset == below


@pytest.mark.parametrize("count", [1, 12, pytest.param(46, marks=pytest.mark.exhaustive)])
def test_labels_do_not_overlap_or_leave_the_figure(count: int, tmp_path: Path) -> None:
    for index in range(count):
        label = f"a{index}" if index else "a_name_that_is_much_too_long_for_any_column"
        FakeRun(label, 1, [(1.0, 0.1), (20.0 + 2 * index, 0.9)]).write(tmp_path, build_star((1e6,) * 2 * count))
    figure = plot_time_to_accuracy(load_results(tmp_path, "demo"))
    _, curves, bars = figure.axes
    boxes = [text.get_window_extent() for text in bars.texts]
    assert len(boxes) == 2 * count  # a name and a time
    assert not any(a.overlaps(b) for a, b in combinations([*boxes, curves.get_window_extent()], 2))
    for text in (text for owner in (*figure.axes, *figure.subfigs) for text in owner.texts):
        assert all(figure.bbox.contains(*corner) for corner in text.get_window_extent().corners()), text
    assert "\n" not in figure.subfigs[0].texts[0].get_text()


def test_long_name_of_a_variant_takes_two_lines(tmp_path: Path) -> None:
    run = FakeRun("nbsync-slow", 1, [(1.0, 0.1), (20.0, 0.9)])
    run.write(tmp_path, algorithm=AlgorithmConfig("nbsync", "nbsync-slow", {"n_max": 5}))
    assert "nbsync-slow\n(NBSync + n max)" in read_texts(plot_time_to_accuracy(load_results(tmp_path, "demo")).axes[2])


def test_missing_messages_or_evaluations(tmp_path: Path) -> None:
    FakeRun("a", 1, []).write(tmp_path)
    with pytest.raises(ValueError, match="no evaluated snapshot"):
        plot_time_to_accuracy(load_results(tmp_path, "demo"))
    FakeRun("b", 1, [(10.0, 0.5)]).write(tmp_path)
    results = load_results(tmp_path, "demo")
    assert "not evaluated" in read_texts(plot_time_to_accuracy(results).axes[2])
    assert list_warnings(results) == ["No evaluated model: a", UNTUNED]


def test_caption_describes_setup(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    RunDir.for_run(tmp_path, make_run_spec("ssgd", 9)).fail("out of memory")
    (tmp_path / "demo/ssgd/seed=2/fidelity.json").write_text('{"degraded": true}')
    results = load_results(tmp_path, "demo")
    assert format_setup(results).replace("\N{EN DASH}", "-").split(". ")[:6] == [
        "The workers train the mlp model on mnist (iid), with a batch size of 32 and a learning rate of 0.1",
        "The network has 2 workers at 2 sites (star), "
        "with a bandwidth of 10-100 Mbit/s and a round-trip time to the server of 20-40 ms",
        "Times are measured in virtual time on an emulated network with Linux TCP",
        "Connections use Cubic congestion control, slow start after idle and buffers sized for the path",
        "The workers have a modelled time of 40 ms per step and a slowdown factor of 1-3",
        "The runs use seeds 1-3",
    ]
    assert list_warnings(results) == [
        "Not shown: 2 of 8 runs: FedAvg seed 9 (missing), SSGD seed 9 (failed)",
        UNTUNED,
        "Degraded: ssgd seed 2: marked as degraded",
    ]


def test_caption_shows_unscaled_bandwidth(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    workload = replace(results.specs["ssgd", 1].workload, payload=5_000_000, scale=1 / 150)
    event = Event("moment", (("s", "w1"),), {"at": 9.0, "rate": 1e6})
    specs = {key: replace(run, workload=workload, events=(event,)) for key, run in results.specs.items()}
    text = format_setup(replace(results, specs=specs)).replace("\N{EN DASH}", "-")
    assert "2 workers at 2 sites (star), with a bandwidth of 1.5-15 Gbit/s and " in text
    assert ". The link between s and w1 is set to a bandwidth of 150 Mbit/s at 9 s. " in text
    assert "padded to a 5 MB model; for speed, the payload and all bandwidths were divided by 150" in text


def test_lists_per_algorithm_learning_rates() -> None:
    workload = make_run_spec("a", 1).workload
    assert list_learning_rates(workload, dict.fromkeys("abcde", 0.1)) == ["0.1"]
    assert list_learning_rates(workload, {**dict.fromkeys("abcd", 0.1), "e": 0.05}) == ["0.05 (e)", "0.1 (others)"]
    assert list_learning_rates(workload, {**dict.fromkeys("abc", 0.1), "e": 0.05}) == ["0.1 (a, b, c)", "0.05 (e)"]


def test_caption_notes_averaged_scores(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    assert "score" not in format_setup(results)
    peers = results.metrics.assign(node=["w1" if version % 2 else "w2" for version in results.metrics["version"]])
    peers.loc[peers["algorithm"] == "ssgd", "node"] = "server"
    assert ". FedAvg: mean score of the workers' local models." in format_setup(replace(results, metrics=peers))


def test_version_warning_appears_in_all_outputs(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    warning = "ssgd: produced by a different version than fedavg: algorithms/ssgd.py"
    results = replace(load_results(tmp_path, "demo"), warnings=(warning,))
    assert warning in list_warnings(results)  # shown in figures and in the report
    assert warning in " ".join(render_plain(build_comparison_table(summarise(results)), width=200).split())
    _, markdown, latex = export(results, tmp_path / "paper")
    assert f"{warning}." in markdown.read_text() and warning in latex.read_text()


def test_describes_network() -> None:
    lossy = replace(build_star((1e9,)).links[0], backward=Channel(0.5e9, 0.03, loss=0.01))
    network = replace(build_star((1e9,)), links=(lossy,), name="pair")
    text = describe_network(network).replace("\N{EN DASH}", "-")
    assert text == (
        '1 worker, topology "pair", with a bandwidth of 500-1000 Mbit/s, '
        "a round-trip time to the server of 40 ms and a packet loss of 0-1%"
    )
    flat = Network("lan", (Site("s", ("a", "b"), Channel(1e6, 0.005)),), (), ("a", "b"))
    assert (
        describe_network(flat)
        == '2 workers, topology "lan", with a bandwidth of 1 Mbit/s and a round-trip time of 10 ms'
    )


def test_describes_compute_model() -> None:
    changes = (SpeedChange(1.0, 0, 2.0), SpeedChange(5.0, 0, 3.0))
    compute = Compute(0.042, (1.0,), Jitter("pareto", alpha=2.0), 0.01, Stragglers(5.0, 10.0, 60.0), changes)
    assert list_compute_phrases(compute) == [
        "a modelled time of 42 ms per step (10 ms for any batch size)",
        "pareto jitter",
        "stragglers that are 5 times slower",
        "a speed that changes on 1 of them",
    ]


def test_formats_seeds() -> None:
    text = [format_seeds(seeds) for seeds in ([4], [2, 1], [3, 1, 2], [1, 4, 9])]
    assert text == ["seed 4", "seeds 1, 2", "seeds 1\N{EN DASH}3", "seeds 1, 4, 9"]


def test_footnote_without_warnings_is_one_sentence(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    (footnote,) = plot_time_to_accuracy(Comparison(load_results(tmp_path, "demo"), caveats=[])).subfigs[2].texts
    assert footnote.get_text() == "Lines and bars show the median of 3 seeds."


def test_time_axis_is_logarithmic_if_the_leader_is_early(tmp_path: Path) -> None:
    FakeRun("a", 1, [(1.0, 0.1), (4.0, 0.9)]).write(tmp_path)
    curves = plot_time_to_accuracy(load_results(tmp_path, "demo")).axes[1]
    assert curves.get_xscale() == "log" and curves.get_xlim() == (1.0, 120.0)


@pytest.mark.parametrize(("repeats", "width"), [(3, 7.0), (9, 7.0), (4, 3.4), (200, 7.0)])
def test_footnote_quotes_a_warning_of_any_length(repeats: int, width: float, tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    text = "Something happened" + ", WITH WIDE WORDS" * repeats
    comparison = Comparison(load_results(tmp_path, "demo"), caveats=[Caveat("data", "warning", text)])
    figure = create_screen_figure(comparison, "Title", 1.0, width=width, key="Dots: seeds").figure
    figure.draw_without_rendering()
    (footnote,) = figure.subfigs[2].texts
    shown = " ".join(footnote.get_text().split())
    assert shown.startswith(text[:400].strip()) and "3 seeds" in shown
    assert ("(continued in the report)" if repeats == 200 else f"{text}.") in shown
    box, footer = footnote.get_window_extent(), figure.subfigs[2].bbox
    assert box.x1 <= footer.x1 and box.y1 <= footer.y1 and text in figure.setup
