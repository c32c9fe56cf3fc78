"""Warnings about settings precede the runs, and stay with their results."""

import pytest
import yaml

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS
from testbed.record import load_results
from testbed.record.caveat import FILE, read_caveats, select_caveats
from testbed.runner.experiment import read_with_results
from testbed.runner.loading import read_experiment
from testbed.runner.validation.settings_checks import find_settings_caveats, preview_caveats, store_caveats
from tests.regression.cases import merge
from tests.support.cli import call_without_report

BASE = {
    "engine": "sim",
    "network": {"preset": "star", "workers": 4, "links": {"bandwidth": "50 Mbit/s", "rtt": "10 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1},
    "compute": {"step": "50 ms"},
    "algorithms": ["fedavg"],
    "horizon": {"time": "1 s", "evaluate_every": "0.5 s", "target": "99%"},
}


def write(directory, **sections):
    file = directory / "x.yaml"
    file.write_text(yaml.safe_dump(merge(BASE, sections)))
    return file


def run(file):
    call_without_report(tb.run, file, results=file.parent, jobs=1, progress=False)


def list_problems(directory, expected=()):
    return select_caveats(Comparison(load_results(directory, "x", expected)).caveats)


def predict(file):
    sweep = read_experiment(file)
    return select_caveats(find_settings_caveats(sweep)[sweep.name] + preview_caveats(sweep)[sweep.name])


@pytest.mark.parametrize(
    ("sections", "kinds"),
    [
        (
            {
                "algorithms": ["nbsync", "netmax", "fedavg", "adpsgd"],
                "workload": {"partition": {"quantity": 1}},
                "fair": False,
            },
            {"weighting", "score", "graph", "untuned"},
        ),
        (
            {"network": {"nat": True, "ecmp": True, "links": {"jitter": "1 ms", "loss": "2%"}}},
            {"unsupported", "unused", "simulation", "loss"},
        ),
        (
            {"algorithms": [{"dgc": {"lr": 0.1}}], "workload": {"momentum": 0.9}, "horizon": {"target": "1%"}},
            {"target"},
        ),
    ],
)
@pytest.mark.slow
def test_warnings_before_training_are_those_of_the_results(tmp_path, sections, kinds):
    file = write(tmp_path, **sections)
    predicted = predict(file)
    assert {caveat.kind for caveat in predicted} == kinds
    run(file)
    order = [(spec.algorithm.label, spec.seed) for spec in read_experiment(file).runs]  # in which texts list them
    file.unlink()
    assert sorted(map(str, list_problems(tmp_path, order))) == sorted(map(str, predicted))


@pytest.mark.slow
def test_correcting_a_setting_removes_its_warning(tmp_path):
    run(write(tmp_path, compute={"interconnect": "1 GB/s"}))
    assert [caveat.kind for caveat in list_problems(tmp_path)] == ["unused"]
    call_without_report(tb.run, write(tmp_path), results=tmp_path, jobs=1, progress=False, replace=True)
    assert list_problems(tmp_path) == []


def test_report_of_a_file_updates_the_stored_caveats(tmp_path):
    run(write(tmp_path, seeds=3))
    assert [(caveat.kind, caveat.severity) for caveat in read_caveats(tmp_path / "x")] == [("seeds", "note")]
    read_with_results(write(tmp_path, seeds=[3]), None, tmp_path)
    assert not (tmp_path / "x" / FILE).exists()


def test_caveat_belongs_to_the_configuration_that_causes_it(tmp_path):
    file = write(tmp_path, algorithms=[{"dgc": {"lr": 0.1}}], matrix={"workload.momentum": [0, 0.9]})
    plain, with_momentum = find_settings_caveats(read_experiment(file)).values()
    assert plain == []
    assert [(caveat.kind, caveat.subject) for caveat in with_momentum] == [("options", ("dgc",))]


def test_selection_changes_no_stored_caveat(tmp_path):
    algorithms = ["fedavg", {"dgc": {"lr": 0.1}}]
    file = write(tmp_path, algorithms=algorithms, workload={"momentum": 0.9}, compute={"compression": "1 MB/s"})
    findings = find_settings_caveats(read_experiment(file, only=["fedavg"]))
    assert [caveat.subject for caveat in findings["x"]] == [("dgc",)]


def test_default_experiment_has_no_warning():
    assert predict(EXPERIMENTS / "default.yaml") == []


def test_environment_values_are_not_stored(tmp_path):
    programs = [{"run": "TOKEN=hunter2 true", "env": {"KEY": "hunter2"}}]
    file = write(tmp_path, engine="virtual", algorithms=None, programs=programs, horizon={"rounds": 1})
    store_caveats(find_settings_caveats(read_experiment(file)), tmp_path)
    assert "hunter2" not in (tmp_path / "x" / FILE).read_text()


@pytest.mark.parametrize("text", ["{", "{}", "[1]", '[{"kind": "a", "severity": "fatal", "text": "b"}]'])
def test_corrupt_file_is_named(tmp_path, text):
    (tmp_path / FILE).write_text(text)
    with pytest.raises(UserError, match=f"{FILE} is corrupt"):
        read_caveats(tmp_path)
