"""What the outputs say about an experiment on CSV files of unequal sizes."""

import pytest

from testbed.analysis.figures.class_distribution import plot_class_distribution
from testbed.analysis.report.heatmaps import plot_class_counts
from testbed.errors import UserError
from testbed.spec.table_reference import TableReference
from testbed.tools.dashboard.compare import describe_workload
from tests.support.cli import run_without_report
from tests.support.edited_project import MINE, Project

CROPS = ["maize", "rice"]
DATA = {"files": "data/*.csv", "label": "crop", "drop": ["plot"]}
WORKLOAD = {"data": DATA, "model": "softmax", "batch_size": 8, "lr": 0.1}


def write_site(directory, name, num_rows):
    rows = [f"{index},{index % 2 + index / 1000},{CROPS[index % 2]}" for index in range(num_rows)]
    (directory / "data").mkdir(exist_ok=True)
    (directory / "data" / f"{name}.csv").write_text("\n".join(["plot,rain,crop", *rows]))


@pytest.fixture
def project(tmp_path):
    write_site(tmp_path, "w1", 160)
    write_site(tmp_path, "w2", 40)
    return Project(tmp_path, workload=WORKLOAD, algorithms=["fedavg", MINE], seeds=[1, 2], fair=True)


@pytest.mark.parametrize(("settings", "subjects"), [([], []), (["workload.weighting=samples"], [("mine",)])])
@pytest.mark.slow
def test_plain_mean_ignores_only_weights_by_samples(project, settings, subjects):
    caveats = project.run("seeds=[1]", *settings).summary.caveats
    assert [caveat.subject for caveat in caveats if caveat.kind == "weighting"] == subjects


@pytest.mark.parametrize(("partition", "varies"), [("natural", False), ("{dirichlet: 1}", True)])
@pytest.mark.slow
def test_figures_name_the_classes_and_mention_only_seeds_that_differ(project, partition, varies):
    results = project.run("algorithms=[fedavg]", f"workload.partition={partition}").results
    chart = plot_class_counts(results)
    figure = plot_class_distribution(results)
    assert list(chart.figure.data[0].y) == [label.get_text() for label in figure.axes[0].get_yticklabels()] == CROPS
    assert ("Other seeds" in chart.note) == varies
    assert any("varies by seed" in text.get_text() for text in figure.texts) == varies


@pytest.mark.slow
def test_data_is_named_without_its_encoded_options(project):
    results = project.run(only=["fedavg"]).results
    assert describe_workload(results.specs["fedavg", 1]) == "softmax on data/*.csv:crop"
    for setting in ("workload.data.missing=mean", "workload.partition={classes: 3}", "workload.model=resnet18"):
        with pytest.raises(UserError, match=r"\*\.csv") as error:
            project.run(setting)
        assert "%22" not in str(error.value)


@pytest.mark.parametrize(
    ("sections", "repeated"),
    [
        ({}, ["4 runs"]),
        pytest.param({"tune": {"trials": 4}}, ["tuning trials", "4 runs"], marks=pytest.mark.exhaustive),
        pytest.param(
            {"seeds": {"auto": {"max_seeds": 4}}, "matrix": {"workload.lr": [0.1, 0.2]}},
            ["16 runs"],
            marks=pytest.mark.exhaustive,
        ),
    ],
)
@pytest.mark.slow
def test_changed_data_is_announced_once(project, sections, repeated):
    project.edit(**sections)
    assert run_without_report(project.directory, "x.yaml").returncode == 0
    write_site(project.directory, "w2", 30)
    lines = run_without_report(project.directory, "x.yaml").stderr.splitlines()
    expected = [f"data/*.csv changed; repeating {runs}." for runs in repeated]
    assert [line for line in lines if "repeating" in line] == expected


@pytest.mark.parametrize(
    ("reference", "files"),
    [
        (TableReference("/home/a/sites/*/train.csv", ["y"]), ["sites/*/train.csv"]),
        (TableReference("/home/a/train.csv", ["y"], test="test.csv"), ["train.csv", "test.csv"]),
        (TableReference("/home/a/a.csv", ["y"], sites={"w1": "a.csv", "w2": "b.csv"}), ["a.csv", "b.csv"]),
    ],
)
def test_table_lists_all_its_files(reference, files):
    assert reference.list_files() == files
