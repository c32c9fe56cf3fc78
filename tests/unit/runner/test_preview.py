"""Tests for the curves that a long experiment draws after its first seed."""

from io import StringIO
from pathlib import Path

import pytest
from matplotlib.text import Text
from rich.console import Console

import testbed as tb
from testbed.analysis.figures.drawing import png
from testbed.runner.reporting import preview
from testbed.terminal.listener import ProgressListener
from tests.support.cli import call_without_report

EXPERIMENT = """\
engine: sim
network:
  sites: {oslo: {hosts: [server, w1]}, lima: {hosts: [w2]}}
  links: [{between: [oslo, lima], bandwidth: 20 Mbit/s, rtt: 20 ms}]
  server: server
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, fedavg, {local: {max_seeds: 1}}]
seeds: [7, 3]
horizon: {time: 1 s, evaluate_every: 0.25 s, target: 50%}
"""


@pytest.fixture
def texts(tmp_path, monkeypatch):
    """Make every experiment count as long, and return the texts of the previews."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(preview, "MIN_SECONDS_LEFT", 0)
    found, render = [], png.render_png

    def record_texts(figure, dpi):
        found.extend(text.get_text() for text in figure.findobj(Text))
        return render(figure, dpi)

    monkeypatch.setattr(png, "render_png", record_texts)
    return found


def run(text=EXPERIMENT, **options):
    """Run an experiment, and return the lines of its progress."""
    Path("x.yaml").write_text(text)
    output = StringIO()
    call_without_report(tb.run, "x.yaml", jobs=1, progress=ProgressListener(Console(file=output)), **options)
    return [line for line in output.getvalue().splitlines() if "runs done" not in line]


@pytest.mark.draws
@pytest.mark.slow
def test_curves_follow_the_first_seed_and_are_drawn_once(texts):
    lines = run()
    assert [line.partition(":")[0] for line in lines[:2]] == ["SSGD seed 7", "FedAvg seed 7"]
    assert lines[2].endswith(": results/x/preview.png") and lines[3].endswith(": testbed serve")
    assert Path("results/x/preview.png").read_bytes().startswith(b"\x89PNG")
    assert texts.count("PREVIEW") == 1
    assert [text for text in texts if text in ("FedAvg", "SSGD", "Local")] == ["FedAvg", "SSGD"]
    assert not any(word in text for text in texts for word in ("Time to", "first", "faster"))

    assert not any("preview" in line for line in run(EXPERIMENT.replace("[7, 3]", "[7, 3, 4]")))


@pytest.mark.slow
def test_curves_have_their_display_names(texts):
    run(EXPERIMENT.replace("[ssgd,", "[{use: ssgd, display_name: Lockstep},"))
    assert "Lockstep" in texts and "SSGD" not in texts


@pytest.mark.slow
def test_short_experiment_draws_nothing(texts, monkeypatch):
    monkeypatch.setattr(preview, "MIN_SECONDS_LEFT", 3600)
    assert len(run()) == 5
    assert not texts and not Path("results/x/preview.png").exists()


@pytest.mark.slow
def test_failure_to_draw_does_not_end_the_experiment(texts, monkeypatch):
    monkeypatch.setattr(png, "render_png", lambda figure, dpi: 1 / 0)
    assert not any("preview" in line for line in run())
    assert len(list(Path("results/x").glob("*/seed=*/DONE"))) == 5


@pytest.mark.exhaustive
def test_sweep_names_the_configuration_and_the_results_directory(texts):
    lines = run(f"{EXPERIMENT}matrix: {{workload.lr: [0.1, 0.2]}}\n", results="my results")
    assert sum(line.endswith("testbed serve 'my results'") for line in lines) == 1
    assert sum(text.startswith("Preview") and "lr=0." in text for text in texts) == 1
