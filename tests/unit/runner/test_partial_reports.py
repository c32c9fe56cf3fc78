"""Outputs that cover only a part of an experiment say so, and their command restores the whole."""

import shlex
from contextlib import contextmanager
from dataclasses import replace

import pytest

import testbed as tb
from docs.generators.publishing import publish
from testbed.record.annotations.selection import Selection, write_selection
from testbed.record.caveat import format_partial_note
from testbed.record.completeness import read_scope
from testbed.runner.events import Listener
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.selection import record_selection
from tests.support.cli import print_comparison, run_cli
from tests.support.edited_project import Project
from tests.support.result_factory import FakeRun
from tests.support.web_server import read_loaded, serve_results

MATRIX = {"network.links.rtt": ["20 ms", "40 ms"]}


def get_note(comparison):
    return format_partial_note(comparison.sweep.caveats)


def get_command(comparison):
    return shlex.split(get_note(comparison).split('"')[1])[1:]


@pytest.mark.parametrize(
    ("matrix", "only", "figure", "scope"),
    [
        (None, "ssgd", "time_to_accuracy", "1 of 2 runs (1 of 2 algorithms)"),
        pytest.param(MATRIX, "rtt=20 ms", "sweep", "2 of 4 runs (1 of 2 configurations)", marks=pytest.mark.exhaustive),
    ],
)
@pytest.mark.slow
def test_outputs_are_marked_until_their_command_restores_the_whole(tmp_path, matrix, only, figure, scope):
    project = Project(tmp_path, draws=True, matrix=matrix)
    comparison = project.run(only=[only])
    files = [project.root / "report.html", project.root / f"{figure}.txt"]
    assert all(f"Partial result, from {scope}" in file.read_text() for file in files)
    assert comparison.plot().subfigs[0].texts[0].get_text().startswith("Partial: ")
    with serve_results(project.root.parent) as url:
        home = read_loaded(url)
        assert "Report (partial)" in home and f"Partial result, from {scope}." in home
        page = read_loaded(f"{url}x/")
        assert "Partial report" in page and "Full report" not in page and "restores the whole" in page

        assert run_cli(tmp_path, *get_command(comparison)).returncode == 0
        assert not any("Partial result" in file.read_text() for file in files)
        page = read_loaded(f"{url}x/")
        assert "Full report" in page and "Partial" not in page


@pytest.mark.slow
def test_only_what_leaves_out_comparable_runs_is_partial(tmp_path):
    project = Project(tmp_path)
    assert not get_note(project.run(only=["fedavg,ssgd"]))
    assert not get_note(project.run("seeds=[1, 2]"))
    one_seed = project.run("seeds=[2]")
    assert "2 of 4 runs" in get_note(one_seed)
    for comparison in (one_seed, project.run("seeds=[2]", only=["ssgd"])):
        assert get_command(comparison) == ["report", str(project.root)]
    assert "seeds=[1, 2]" in get_command(project.run("seeds=[1, 2]", only=["ssgd"]))
    assert not get_note(project.run())
    assert not get_note(project.run("seeds=[3]", "horizon.time=1 s"))


class Interrupter(Listener):
    """Presses Ctrl-C during the second run."""

    def __init__(self):
        self.states = []

    @contextmanager
    def running(self, batch):
        yield self.update

    def update(self, progress):
        self.states.append(progress.state)
        if "done" in self.states and progress.state == "training":
            self.states.clear()
            raise KeyboardInterrupt


def interrupt(project, *settings):
    with pytest.raises(KeyboardInterrupt) as caught:
        project.run(*settings, listener=Interrupter())
    return "\n".join(caught.value.__notes__)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("matrix", "count"),
    [
        pytest.param(None, "1 of 6 runs (1 of 2 algorithms)", marks=pytest.mark.exhaustive),
        (MATRIX, "1 of 12 runs (1 of 2 algorithms, 1 of 2 configurations)"),
    ],
)
def test_every_output_counts_runs_that_never_started(tmp_path, matrix, count):
    project = Project(tmp_path, matrix=matrix, seeds=[1, 2, 3])
    mark = f"Partial result, from {count}"
    assert mark in interrupt(project)
    assert tb.load(project.root).answer.startswith(f"{mark}. ")
    assert tb.load(project.root, all_runs=True).answer.startswith(f"{mark}. ")
    assert " ".join(print_comparison(tmp_path, "x.yaml").stdout.split()).startswith(f"{mark}. ")

    assert run_cli(tmp_path, "report", "results/x", "--paper").returncode == 0
    table = "sweep" if matrix else "comparison"
    tables = [*project.root.glob(f"**/{table}.csv"), *project.root.glob(f"paper/{table}.*[dx]")]
    assert len(tables) >= 3
    for file in (project.root / "report.html", project.root / "paper" / "results.tex", *tables):
        assert mark in " ".join(file.read_text().split()), file
    with serve_results(project.root.parent) as url:
        for path in ("", "x/"):  # the interrupted process is still alive, as in a notebook
            page = read_loaded(url + path)
            assert f"{mark}. " in page and "runs ended" not in page


@pytest.mark.slow
@pytest.mark.parametrize(
    ("matrix", "count"), [pytest.param(None, "1 of 2", marks=pytest.mark.exhaustive), (MATRIX, "2 of 4")]
)
def test_result_is_partial_while_an_added_algorithm_is_tuned(tmp_path, matrix, count):
    project = Project(tmp_path, matrix=matrix, algorithms=["ssgd"], tune={"lr": [0.05, 0.1], "seeds": [9]})
    project.run()
    project.edit(algorithms=["ssgd", "fedavg"])
    with pytest.raises(KeyboardInterrupt):
        project.run(listener=Interrupter())
    assert not list(project.root.glob("**/fedavg/seed=1"))
    assert tb.load(project.root).answer.startswith(f"Partial result, from {count} runs (1 of 2 algorithms)")
    project.edit(algorithms=["ssgd"])
    assert "Partial" not in project.run().headline + tb.load(project.root).answer


@pytest.mark.exhaustive
def test_eliminated_algorithms_are_not_missing_during_further_trials(tmp_path):
    tune = {"lr": [0.05, 0.1], "seeds": [9], "finalists": 1}
    project = Project(tmp_path, algorithms=[{"fedavg": {"local_steps": 30}}, "ssgd"], tune=tune)
    assert [row.algorithm for row in project.run().summary.ranked] == ["ssgd"]
    project.edit(tune=tune | {"lr": [0.05, 0.1, 0.2]})
    with pytest.raises(KeyboardInterrupt):
        project.run(listener=Interrupter())
    assert "Partial" not in tb.load(project.root).answer


def test_missing_runs_of_a_sweep_name_their_configuration(tmp_path):
    for case in "ab":
        directory = tmp_path / f"case={case}"
        FakeRun("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)], experiment=directory.name).write(tmp_path)
        write_selection(directory, Selection(planned={"ssgd": (1,), "fedavg": (1,)}))
    text = " ".join(str(tb.load(tmp_path)).split())
    assert text.startswith("Partial result, from 2 of 4 runs (1 of 2 algorithms). SSGD reaches 80% in 2 of the 2 ")
    with serve_results(tmp_path.parent) as url:
        page = read_loaded(f"{url}compare?experiment={tmp_path.name}")
    assert f"{tmp_path.name}: Partial result, from 2 of 4 runs" in page
    assert "With case=a (similarly in 1 other configuration): Not shown: 1 of 2 runs: FedAvg seed 1" in text


def test_script_is_complete_without_a_failed_algorithm_that_it_dropped(tmp_path):
    project = Project(tmp_path)
    whole = replace(read_experiment(project.file), source=None)
    results = project.root.parent
    record_selection(whole, results, is_edited=False)
    FakeRun("fedavg", 1, [(10.0, 0.9)], experiment="x").write(results)
    (project.root / "ssgd/seed=1").mkdir(parents=True)
    (project.root / "ssgd/seed=1/FAILED").write_text("bug")
    assert "1 of 2 runs" in read_scope(project.root).check_finished().text

    project.edit(algorithms=["fedavg"])
    record_selection(replace(read_experiment(project.file), source=None), results, is_edited=False)
    assert read_scope(project.root).check_finished() is None

    project.edit(algorithms=["asgd"], seeds=[2])
    record_selection(replace(read_experiment(project.file), source=None), results, is_edited=False)
    assert read_scope(project.root).runs == {project.root / "fedavg/seed=1", project.root / "asgd/seed=2"}


@pytest.mark.exhaustive
def test_plan_follows_the_file(tmp_path):
    project = Project(tmp_path, matrix=MATRIX, seeds=[1, 2])
    interrupt(project)
    assert "from 4 of 8 runs" in project.run("seeds=[1]").headline
    assert "from 4 of 8 runs" in tb.load(project.root).answer

    project.edit(matrix={"network.links.rtt": ["20 ms"]}, seeds=[1])
    assert "Partial" not in project.run().headline + tb.load(project.root).answer
    interrupt(project, "seeds=[1, 2, 3]")
    assert "from 3 of 6 runs" in tb.load(project.root).answer
    assert "Partial" not in project.run().headline + tb.load(project.root).answer


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "sections",
    [
        {"seeds": {"auto": {"max_seeds": 6}}},
        {"algorithms": ["fedavg", "ssgd", "asgd"], "tune": {"lr": [0.05, 0.1], "finalists": 2}},
    ],
)
def test_runs_that_the_testbed_chooses_complete_an_experiment(tmp_path, sections):
    project = Project(tmp_path, **sections)
    assert "(1 of 2 algorithms)" in project.run(only=["ssgd"]).headline
    assert "(1 of 2 algorithms)" in tb.load(project.root).answer
    whole = project.run()
    assert "Partial" not in whole.headline + tb.load(project.root).answer
    assert "(1 of 2 algorithms)" in project.run(only=[whole.summary.ranked[0].algorithm]).headline
    assert "Partial" not in tb.load(project.root).answer


@pytest.mark.exhaustive
def test_published_figure_equals_that_of_a_file_with_only_those_algorithms(tmp_path):
    project = Project(tmp_path, draws=True)
    project.run(only=["ssgd"])
    publish(tmp_path, "x.yaml", project.root.parent, only=["ssgd"], figure="figure.png")
    project.edit(algorithms=["ssgd"])
    project.run()
    assert (tmp_path / "figure.png").read_bytes() == (project.root / "time_to_accuracy.png").read_bytes()
