"""Which stored runs stay selected, which records and files stay, and what Python can still read."""

import pytest

import testbed as tb
from testbed.analysis.entries import describe_entries
from testbed.analysis.figures.paper.settings_table import format_settings_tables
from testbed.analysis.report.tables import build_result_table
from testbed.runner.experiment import read_with_results
from testbed.runner.reporting.stored_runs import compare
from testbed.runner.reuse.conflicts import ConflictError
from testbed.terminal.console import render_blocks
from testbed.terminal.listener import format_result
from tests.support.cli import call_without_report
from tests.support.edited_project import MINE, Project

GRID = {"lr": [0.2, 0.3]}


def count_runs(results):
    return results.summary.groupby("algorithm")["runs"].sum().to_dict()


def check_agreement(project, expected):
    loaded_before = tb.load(project.root)
    printed = tb.Results(project.run())
    loaded = tb.load(project.root)
    assert count_runs(loaded_before) == count_runs(printed) == count_runs(loaded) == expected
    assert printed.answer == loaded.answer


@pytest.mark.slow
def test_only_an_edit_deselects_runs_and_python_still_reads_them(tmp_path, caplog):
    caplog.set_level("INFO", logger="testbed")
    project = Project(tmp_path)
    project.run()
    assert count_runs(tb.Results(project.run("seeds=[2]", only=["ssgd"]))) == {"ssgd": 1}
    check_agreement(project, {"fedavg": 1, "ssgd": 2})
    metrics = tb.load(project.root).metrics

    project.edit(algorithms=["fedavg"])
    compare(read_with_results(project.file, None, project.root.parent), project.root.parent)  # `testbed report`
    loaded = tb.load(project.root)
    assert loaded.ranking == ["fedavg"] and "omits" not in str(loaded)
    again = project.run()
    assert caplog.text.count("omits") == caplog.text.count("omits 2 stored runs") == 1
    assert "omits" not in render_blocks(format_result(again))
    assert "omits 2 stored runs" in build_result_table(again.summary).note
    for results in (loaded, loaded.configurations[0], loaded.records, loaded.with_target("50%")):
        assert results.metrics.equals(metrics)
    assert list(loaded.runs.query("selected")["algorithm"]) == ["fedavg"]
    assert count_runs(tb.load(project.root, all_runs=True)) == {"fedavg": 1, "ssgd": 2}


@pytest.mark.slow
def test_files_that_share_a_name_deselect_only_their_own_runs(tmp_path):
    rival = Project(tmp_path, name="x", algorithms=["allreduce"])
    rival.file = rival.file.rename(tmp_path / "rival.yaml")
    project = Project(tmp_path, name="x")
    project.run()
    rival.run()
    check_agreement(project, {"fedavg": 1, "ssgd": 1, "allreduce": 1})

    project.file = project.file.rename(tmp_path / "renamed.yaml")
    project.edit(algorithms=["fedavg"])
    project.run()
    check_agreement(rival, {"fedavg": 1, "allreduce": 1})


@pytest.mark.exhaustive
def test_runs_from_python_and_other_configurations_accumulate(tmp_path):
    project = Project(tmp_path, matrix={"network.links.rtt": ["20 ms", "40 ms"]})
    project.run()
    other = project.content | {"name": "x", "matrix": {"network.links.rtt": ["80 ms"]}}
    call_without_report(tb.run, other, results=project.root.parent, progress=False)
    check_agreement(project, {"fedavg": 3, "ssgd": 3})
    assert set(tb.load(project.root).summary["rtt"]) == {"20 ms", "40 ms", "80 ms"}
    project.edit(matrix=None)
    project.run()
    check_agreement(project, {"fedavg": 1, "ssgd": 1})
    everything = tb.load(project.root, all_runs=True)
    assert count_runs(everything) == {"fedavg": 4, "ssgd": 4} and everything.plot()
    assert everything.configurations[-1].folder == project.root
    assert count_runs(tb.load(project.root / "rtt=20-ms")) == {"fedavg": 1, "ssgd": 1}


@pytest.mark.exhaustive
@pytest.mark.parametrize("by_edit", [True, False])
def test_tuning_after_automatic_seeds_leaves_no_earlier_rows(tmp_path, by_edit):
    project = Project(tmp_path)
    project.run("seeds={auto: {max_seeds: 4}}")
    check_agreement(project, {"fedavg": 4, "ssgd": 4})
    if by_edit:
        project.edit(tune=GRID)
        printed = project.run()
    else:
        printed = project.run(f"tune={GRID}")
    loaded = tb.load(project.root)
    assert count_runs(loaded) == {"fedavg": 1, "ssgd": 1} and loaded.answer == printed.headline
    assert "experiment again" not in str(loaded)


@pytest.mark.exhaustive
def test_edit_with_an_override_keeps_the_runs_of_the_file(tmp_path):
    project = Project(tmp_path)
    project.run()
    project.edit(algorithms=["fedavg"])
    project.run("seeds=[2]")
    check_agreement(project, {"fedavg": 2})
    project.run("seeds=[3]", "horizon.time=1 s")
    assert count_runs(tb.Results(project.run())) == {"fedavg": 2}


@pytest.mark.exhaustive
def test_directory_of_an_earlier_version_keeps_its_runs_until_an_edit(tmp_path):
    project = Project(tmp_path, algorithms=["fedavg"])
    project.run("algorithms=[fedavg, ssgd]")
    (project.root / "selection.json").unlink()
    assert count_runs(tb.Results(project.run())) == {"fedavg": 1}
    assert count_runs(tb.load(project.root)) == {"fedavg": 1, "ssgd": 1}
    project.edit(seeds=[1, 2])
    project.run()
    check_agreement(project, {"fedavg": 2})


@pytest.mark.slow
def test_only_keeps_the_tuning_of_the_others_for_the_paper(tmp_path):
    project = Project(tmp_path, algorithms=["netmax", MINE], tune=GRID)
    project.run()
    trials = (project.root / "trials.csv").read_text()
    project.run(only=["mine"])
    assert (project.root / "trials.csv").read_text() == trials
    loaded = tb.load(project.root)
    assert "untuned" not in str(loaded)
    mine, netmax = describe_entries([loaded.records])
    assert mine.searched == netmax.searched == "lr 0.2, 0.3"
    assert "steps 3" in mine.settings and "graph complete" in netmax.settings
    (table,) = format_settings_tables([loaded.records])
    assert r"Doe \& Roe, 2030" in table and table.count("Reconstructed from Zhou") == 1


@pytest.mark.exhaustive
def test_fair_names_itself_when_it_changes_a_graph(tmp_path):
    project = Project(tmp_path, algorithms=["adpsgd"])
    project.edit(network=project.content["network"] | {"workers": 6})
    project.run()
    with pytest.raises(ConflictError, match='"fair" gives AD-PSGD the same graph as NetMax'):
        project.run("algorithms=[adpsgd, netmax]")


@pytest.mark.exhaustive
def test_edit_removes_the_report_even_if_no_new_one_follows(tmp_path):
    project = Project(tmp_path, draws=True)
    project.run()
    assert (project.root / "report.html").exists()
    project.edit(seeds=[2])
    project.run(report=False)
    assert {path.suffix for path in project.root.glob("[!.]*.*")} == {".json"}
