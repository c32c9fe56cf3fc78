"""Outputs that cover only a part of an experiment say so, and their command restores the whole."""

import shlex

import pytest

from docs.generators.publishing import publish
from testbed.record.caveat import format_partial_note
from tests.support.cli import run_cli
from tests.support.edited_project import Project
from tests.support.web_server import read_loaded, serve_results

MATRIX = {"network.links.rtt": ["20 ms", "40 ms"]}


def get_note(comparison):
    return format_partial_note(comparison.sweep.caveats)


def get_command(comparison):
    return shlex.split(get_note(comparison).split('"')[1])[1:]


@pytest.mark.parametrize(
    ("matrix", "only", "figure", "scope"),
    [
        (None, "ssgd", "time_to_accuracy", "1 of 2 algorithms"),
        pytest.param(MATRIX, "rtt=20 ms", "sweep", "1 of 2 configurations", marks=pytest.mark.exhaustive),
    ],
)
@pytest.mark.slow
def test_outputs_are_marked_until_their_command_restores_the_whole(tmp_path, matrix, only, figure, scope):
    project = Project(tmp_path, draws=True, matrix=matrix)
    comparison = project.run(only=[only])
    files = [project.root / "report.html", project.root / f"{figure}.txt"]
    assert all(f"are partial, with {scope}" in file.read_text() for file in files)
    assert comparison.plot().subfigs[0].texts[0].get_text().startswith("Partial: ")
    with serve_results(project.root.parent) as url:
        assert "Report (partial)" in read_loaded(url)
        page = read_loaded(f"{url}x/")
        assert "Partial report" in page and "Full report" not in page and "restores the whole" in page

        assert run_cli(tmp_path, *get_command(comparison)).returncode == 0
        assert not any("are partial" in file.read_text() for file in files)
        assert "Full report" in read_loaded(f"{url}x/")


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


@pytest.mark.exhaustive
def test_published_figure_equals_that_of_a_file_with_only_those_algorithms(tmp_path):
    project = Project(tmp_path, draws=True)
    project.run(only=["ssgd"])
    publish(tmp_path, "x.yaml", project.root.parent, only=["ssgd"], figure="figure.png")
    project.edit(algorithms=["ssgd"])
    project.run()
    assert (tmp_path / "figure.png").read_bytes() == (project.root / "time_to_accuracy.png").read_bytes()
