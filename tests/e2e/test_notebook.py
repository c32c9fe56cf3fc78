"""Tests of the analysis notebook, using the results of a small experiment."""

import re
from pathlib import Path

import nbformat
import pytest
from nbclient import NotebookClient

from testbed.analysis.comparison import summarise
from testbed.analysis.text.headline import format_headline
from testbed.engines.sim.engine import SimEngine
from testbed.node.algorithm_loader import build_catalogue
from testbed.record import load
from testbed.record.run_dir import RunDir
from testbed.spec.loader.expand import expand
from tests.support.cli import run_cli, run_without_report
from tests.support.small_experiment import load_experiment

NOTEBOOK = Path(__file__).parents[2] / "results" / "analysis.ipynb"
EXPERIMENT = """
name: default
network: {preset: star, workers: 3, links: {bandwidth: 5 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms, slowdown: {w3: 4}}
algorithms: [nbsync, {netmax: {period: 2}}, fedavg, adpsgd, ssgd, local]
seeds: [1, 2]
horizon: {time: 10 s, evaluate_every: 1 s, target: 80%}
engine: sim
"""


@pytest.fixture(scope="module")
def results_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A results directory with the same algorithms as the default experiment."""
    results = tmp_path_factory.mktemp("results")
    (results / "x.yaml").write_text(EXPERIMENT)
    runs = expand(load_experiment(results / "x.yaml", build_catalogue()))
    assert SimEngine(lambda progress: None).run([(run, RunDir.for_run(results, run)) for run in runs]) == 0
    return results


def execute(file: Path, cwd: Path, notes: str = "") -> tuple[str, int]:
    """Execute a notebook, and return its text and its number of figures. It may log only `notes`."""
    notebook = nbformat.read(file, as_version=4)
    nbformat.validate(notebook)
    NotebookClient(notebook, timeout=120, resources={"metadata": {"path": str(cwd)}}).execute()
    outputs = [output for cell in notebook.cells for output in cell.get("outputs", [])]
    assert "".join(output["text"] for output in outputs if output.get("name") == "stderr") == notes
    outputs = [output for output in outputs if output.get("name") != "stderr"]
    text = " ".join(output.get("text") or output["data"].get("text/plain", "") for output in outputs)
    return " ".join(text.split()), count_figures(outputs)


def count_figures(outputs: list) -> int:
    """Count the images, including the one in the HTML of `Results`."""
    bundles = [output.get("data", {}) for output in outputs]
    return sum("image/png" in data or "<img" in data.get("text/html", "") for data in bundles)


def test_notebook_prints_headline_and_plots(results_dir: Path) -> None:
    text, num_figures = execute(NOTEBOOK, results_dir)
    assert text.startswith(format_headline(summarise(load(results_dir / "default")), brief=True))
    assert "simulated" in text.lower() and num_figures == 6
    assert "Algorithm Time to 80%" in text  # the table follows the headline, instead of being displayed above it
    assert "what_if needs the experiment file that produced default" in text  # the built-in one has other settings


@pytest.mark.exhaustive
def test_new_notebook_runs_a_sweep_that_misses_its_target(tmp_path: Path) -> None:
    text = re.sub(r"algorithms: .*\nseeds: .*", "algorithms: [ssgd]", EXPERIMENT).replace("80%", "{loss: 0.001}")
    (tmp_path / "mine.yaml").write_text(text.replace("10 s", "2 s") + "matrix: {workload.lr: [0.1, 0.2]}")
    assert run_cli(tmp_path, "new", "notebook", "sub/a", "--experiment", "mine.yaml").returncode == 0
    text, num_figures = execute(tmp_path / "sub" / "a.ipynb", tmp_path / "sub")
    assert "lr=0.1" in text and "No algorithm reaches loss 0.001" in text
    assert "SSGD reaches loss" in text  # the easier target
    assert num_figures == 5, text  # the sweep, the breakdown, the timeline, the traffic and the changes


@pytest.mark.exhaustive
def test_notebook_without_a_target_has_no_empty_tables(tmp_path: Path) -> None:
    text = re.sub(r"algorithms: .*", "algorithms: [fedavg, ssgd]", EXPERIMENT).replace(", target: 80%", "")
    (tmp_path / "mine.yaml").write_text(text.replace("10 s", "4 s"))
    assert run_cli(tmp_path, "new", "notebook", "a", "--experiment", "mine.yaml").returncode == 0
    assert run_without_report(tmp_path, "mine.yaml").returncode == 0
    text, _ = execute(tmp_path / "a.ipynb", tmp_path)
    assert "total_bytes_between_sites" in text
    assert "NaN" not in text and "what-if" not in text


def test_committed_notebook_is_the_template_and_uses_the_public_api(tmp_path: Path) -> None:
    assert run_cli(tmp_path, "new", "notebook").returncode == 0
    new, committed = (nbformat.read(path, as_version=4).cells for path in (tmp_path / "analysis.ipynb", NOTEBOOK))
    assert [cell.source for cell in new] == [cell.source for cell in committed]
    modules = re.findall(r"^\s*(?:from|import) (\S+)", "\n".join(cell.source for cell in new), re.MULTILINE)
    assert set(modules) == {"os", "testbed"}
    for arguments in ((), ("other", "--experiment", "missing")):  # an existing file, and an unknown experiment
        assert run_cli(tmp_path, "new", "notebook", *arguments).returncode == 2


def test_committed_notebook_has_plots_and_no_errors() -> None:
    notebook = nbformat.read(NOTEBOOK, as_version=4)
    outputs = [output for cell in notebook.cells for output in cell.get("outputs", [])]
    assert count_figures(outputs) == 7
    assert not [output for output in outputs if output["output_type"] == "error" or output.get("name") == "stderr"]


def test_figures_display_inline_in_a_fresh_kernel(results_dir: Path) -> None:
    sources = [
        "import testbed as tb\nresults = tb.load('default')\nresults.figure",
        "from testbed.analysis.figures.timeline import timeline\ntimeline(results.records, 'fedavg', start=2, end=4)",
    ]
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(source) for source in sources])
    NotebookClient(notebook, timeout=120, resources={"metadata": {"path": str(results_dir)}}).execute()
    assert ["image/png" in cell.outputs[-1]["data"] for cell in notebook.cells] == [True, True]


@pytest.mark.exhaustive
def test_notebook_in_results_prints_commands_for_the_directory_above(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text(re.sub(r"algorithms: .*", "algorithms: [fedavg, ssgd]", EXPERIMENT))
    assert run_cli(tmp_path, "new", "notebook", "results/a", "--experiment", "mine.yaml").returncode == 0
    assert run_without_report(tmp_path, "mine.yaml").returncode == 0
    text, _ = execute(tmp_path / "results" / "a.ipynb", tmp_path / "results")
    assert "testbed run mine.yaml" in text and "--results" not in text and "what_if needs" not in text
    assert not (tmp_path / "results" / "results").exists()
