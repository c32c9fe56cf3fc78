"""Invariants of captions, of the paragraph on the setup, and of the LaTeX file that holds both."""

import random
import re
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.paper_layout import PaperFigure
from testbed.analysis.figures.paper.render import EXPERIMENT_PLOTS, RUN_PLOTS
from testbed.analysis.figures.sweeps.sweep import plot_sweep
from testbed.analysis.text.caption import describe_setup
from testbed.analysis.text.file_names import name_values, strip_paths
from testbed.analysis.text.headline import state_verdict
from testbed.analysis.text.latex import escape_latex
from testbed.analysis.text.setup import format_paragraph
from testbed.record import load_results
from testbed.record.caveat import Caveat
from testbed.runner.reporting.comparison import (
    DirectoryComparison,
    ExperimentComparison,
    SweepComparison,
    analyse_configs,
)
from testbed.spec.run import AlgorithmConfig
from tests.support.cli import run_cli, run_without_report
from tests.support.generated_experiments import list_cases
from tests.support.result_factory import FakeRun, build_star, write_demo_results
from tests.support.timeout import TIMEOUT
from tests.unit.analysis.test_verdict import generate_times
from tests.unit.analysis.text.test_latex import compile_article, needs_latex

DATASETS = (
    "digits",
    "/home/me/data/*.csv:sepsis?drop=%5B%22id%22%5D",
    "/home/me/My Data/all.parquet:label",
    "/home/me/loaders.py:load",
    "/home/me/corpus.txt:characters",
    "mylab.datasets:load_scans",
)
MODELS = ("mlp", "/home/me/model.py:SepsisNet", "/home/me/nets.py:build", "torchvision.models:resnet18", "mylab:Net")
PATH = re.compile(r"\.(py|csv|parquet|txt|pt|yaml)\b|\w:[A-Za-z_]|\w\.[a-z]{2}|\*|/home|data/")
MAX_WORDS = 90


@pytest.fixture(autouse=True)
def runs_are_current(monkeypatch: pytest.MonkeyPatch) -> None:
    """The generated runs get their custom workload after they were stored, so they record no revision for it."""
    monkeypatch.setattr("testbed.analysis.checks.later_changes.list_corrections", lambda provenance: [])


def check_caption(caption: str) -> None:
    assert len(re.findall(r"\.(?: |$)", caption)) in (2, 3), caption
    assert len(caption.split()) <= MAX_WORDS, caption
    assert not PATH.search(caption), caption


def generate_comparison(number: int, directory: Path) -> DirectoryComparison:
    """Generate an experiment with custom files, or for every third number a sweep over models."""
    rng = random.Random(number)
    data = DATASETS[number % len(DATASETS)]
    models = rng.sample(MODELS, 2 if number % 3 == 2 else 1)
    network = replace(build_star(), name=rng.choice(["star", "custom", "my-sites"]))
    engine = rng.choice(["sim", "virtual"])
    extras = rng.choice([{}, {"loss": "/home/me/losses.py:focal", "checkpoint": "/home/me/weights.pt"}])
    custom = AlgorithmConfig("mine", "mine", file="/home/me/mine.py")
    spans = [("w0", "compute", 0.0, 5.0), ("w1", "compute", 0.0, 9.0)]
    configs = []
    for index, model in enumerate(models):
        times = generate_times(10 * number + index)
        times["mine"] = [rng.choice([9.0, 40.0])] * len(times["local"])
        for label, own in times.items():
            for seed, time in enumerate(own, start=1):
                curve = [(1.0, 0.1), (min(time, 100.0), 0.9 if time < 100 else 0.5)]
                run = FakeRun(label, seed, curve, [(1.0, 10**6)], spans, experiment=f"c{index}", engine=engine)
                run.write(directory, network, custom if label == "mine" else None)
        results = load_results(directory, f"c{index}")
        specs = {
            key: replace(spec, workload=replace(spec.workload, data=data, model=model, **extras))
            for key, spec in results.specs.items()
        }
        configs.append(({"model": model} if models[1:] else {}, results.replace(specs=specs)))
    return analyse_configs(SweepComparison if models[1:] else ExperimentComparison, directory, configs)


def iter_figures(comparison: DirectoryComparison) -> Iterator[PaperFigure | None]:
    yield comparison.plot()
    if isinstance(comparison, SweepComparison):
        yield plot_sweep(comparison.sweep, [results for _, results in comparison.configs])
        return
    yield from (plot(comparison.analysis) for plot in EXPERIMENT_PLOTS.values())
    yield from (plot(comparison.analysis, "mine") for plot in RUN_PLOTS.values())


def check_paragraph(paragraph: str, comparison: DirectoryComparison) -> None:
    assert paragraph.startswith(comparison.headline.split(". ")[0])
    assert not PATH.search(paragraph) and "my-sites" not in paragraph, paragraph
    sentences = paragraph.removesuffix(".").split(". ")
    assert len(sentences) == len(set(sentences)), paragraph


@pytest.mark.parametrize("number", list_cases(6))
def test_paragraph_quotes_the_verdict_and_no_path(number: int, tmp_path: Path) -> None:
    comparison = generate_comparison(number, tmp_path)
    if isinstance(comparison, SweepComparison):
        paragraph = format_paragraph(describe_setup(comparison.sweep, [results for _, results in comparison.configs]))
    else:
        paragraph = format_paragraph(comparison.analysis)
        assert paragraph.count(state_verdict(comparison.summary)) == 1
    check_paragraph(paragraph, comparison)


@pytest.mark.parametrize(
    "number", [1, 2, *(pytest.param(3 + number, marks=pytest.mark.exhaustive) for number in list_cases(9))]
)
def test_captions_have_two_or_three_sentences_and_no_path(number: int, tmp_path: Path) -> None:
    figures = list(filter(None, iter_figures(generate_comparison(number, tmp_path))))
    assert len(figures) >= 2
    for figure in figures:
        check_caption(figure.caption)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Column age of ./data/oslo.csv is constant.", "Column age of oslo is constant."),
        ("In ../my-nets/model.py:Net, x is unused", "In Net, x is unused"),
        ("data/*.csv.gz:label has gaps", "the data has gaps"),
        ("torchvision.models:resnet18 is frozen", "resnet18 is frozen"),
        ("ours:v2 takes 1.5 s at 10 Mbit/s, e.g. with tcp.streams: 4", None),
    ],
)
def test_paths_become_names(text: str, expected: str | None) -> None:
    assert strip_paths(text) == (expected or text)


def test_values_of_an_axis_stay_distinct() -> None:
    assert name_values(["./small.py:Net", "./large.py:Net"]) == ["small", "large"]
    assert name_values(["eu/net.yaml", "us/net.yaml"]) == ["eu", "us"]


def test_caveats_follow_the_setup_in_order_of_consequence(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    caveats = [
        Caveat("order", "note", "a remark"),
        Caveat("unused", "warning", "A setting is unused", action="remove it"),
        Caveat("queue", "warning", "Times may be wrong"),
        Caveat("data", "warning", "The labels of data/oslo.csv leak"),
        Caveat("delivery", "error", "Nothing arrived"),
    ]
    comparison = Comparison(load_results(tmp_path, "demo"), caveats=caveats)
    paragraph = format_paragraph(comparison)
    assert paragraph.startswith("FedAvg reaches 80% first, in 22 s.")
    assert "the mlp model on mnist (iid), with a batch size of 32 and a learning rate of 0.1." in paragraph
    assert "The network has 2 workers at 2" in paragraph
    ending = "3. Nothing arrived. The labels of oslo leak. Times may be wrong. A setting is unused. A remark."
    assert paragraph.endswith(ending)
    assert "the runs have 1 error" in EXPERIMENT_PLOTS["time_to_target"](comparison).caption.lower()


@pytest.mark.draws
def test_main_only_writes_the_latex_file_and_its_figures(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    comparison = analyse_configs(ExperimentComparison, tmp_path, [({}, load_results(tmp_path, "demo"))])
    out_dir, count = comparison.write_paper(main_only=True)
    source = (out_dir / "results.tex").read_text()
    images = re.findall(r"\\includegraphics\{(.+)\}", source)
    assert images == ["column/over_time", "column/time_to_target", "column/speedups"]
    expected = {f"{image}.{suffix}" for image in images for suffix in ("pdf", "png", "txt")}
    written = {str(path.relative_to(out_dir)) for path in out_dir.rglob("[!.]*.*")}
    assert written == {"results.tex", "setup.txt", *expected} and count == len(written)
    assert source.count(escape_latex((out_dir / "setup.txt").read_text().strip())) == 1
    assert source.count(r"\caption{") == 5 and r"\textbf{FedAvg} & " in source


@needs_latex
@pytest.mark.exhaustive
@pytest.mark.parametrize("number", [1, 2])
def test_latex_file_compiles_on_one_page_and_within_a_paper(number: int, tmp_path: Path) -> None:
    out_dir, _ = generate_comparison(number, tmp_path).write_paper(main_only=True)
    command = ["pdflatex", "-halt-on-error", "-interaction=batchmode", "-no-shell-escape", "results"]
    subprocess.run(command, cwd=out_dir, capture_output=True, timeout=TIMEOUT, check=True)
    log = (out_dir / "results.log").read_text(errors="replace")
    assert "results.pdf (1 page," in log and "Overfull" not in log
    preamble = r"\usepackage{graphicx}\graphicspath{{paper/}}\setlength{\textwidth}{7in}"
    compile_article(tmp_path, r"Before \input{paper/results} after \typeout{The paper continues}", preamble)
    assert "The paper continues" in (tmp_path / "article.log").read_text(errors="replace")


CUSTOM_FILES = {
    "net.py": "from torch import nn\n\ndef build():\n    return nn.Linear(2, 2)\n",
    "solo.py": """
from itertools import count
from testbed.api import Algorithm

class Solo(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        node.warn("see notes/todo.md and solo.py")
        for version in count(1):
            model = await node.all_reduce(node.workers, "m", await node.train(model, steps=2)) / len(node.workers)
            node.snapshot(model, version)
""",
    "custom.yaml": """
network:
  preset: star
  workers: 3
  links: {bandwidth: 1 Mbit/s, rtt: 40 ms}
  events: [{at: 1 s, site: site1, slowdown: 4}]
workload: {data: {files: ./rows.csv, label: y}, model: ./net.py:build, batch_size: 8, lr: 0.1}
compute: {step: 50 ms}
energy: {computing: 10 W, waiting: 2 W}
algorithms: [nbsync, netmax, asgd, ./solo.py]
horizon: {time: 4 s, evaluate_every: 0.2 s, target: 90%}
engine: sim
""",
}


@pytest.mark.exhaustive
def test_every_caption_of_a_real_experiment_is_short(tmp_path: Path) -> None:
    rng = random.Random(0)
    points = [(rng.gauss(0, 1), rng.gauss(0, 1)) for _ in range(300)]
    (tmp_path / "rows.csv").write_text("a,b,y\n" + "".join(f"{a},{b},{int(a > b)}\n" for a, b in points))
    for name, text in CUSTOM_FILES.items():
        (tmp_path / name).write_text(text)
    for result in (run_without_report(tmp_path, "custom.yaml"), run_cli(tmp_path, "report", "custom.yaml", "--paper")):
        assert result.returncode == 0, result.stderr
    folder = tmp_path / "results" / "custom"
    captions = [path for path in (*folder.glob("*.txt"), *folder.glob("paper/**/*.txt")) if path.name != "setup.txt"]
    assert {"staleness", "policy", "local_steps", "energy_to_accuracy", "load_map-solo"} <= {p.stem for p in captions}
    for path in captions:
        check_caption(path.read_text().strip())
    paragraph = (folder / "paper" / "setup.txt").read_text()
    assert "a custom model on tabular data" in paragraph and not PATH.search(paragraph)
