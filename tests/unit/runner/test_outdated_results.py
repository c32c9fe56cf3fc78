"""Results that no longer match their tuning or their experiment file say so."""

import shutil

import pytest

import testbed as tb
from testbed.analysis.text.tuning import describe_tuning
from testbed.tools.dashboard.overview import ResultIndex
from tests.support.cli import print_comparison, run_without_report

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 200 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
algorithms: [{fedavg: {lr: 0.02, sgd_momentum: 0}}]
horizon: {time: 3 s, evaluate_every: 0.5 s, target: 85%}
engine: sim
tune: {trials: 2, space: {fedavg: {local_steps: [1, 2]}}}
"""


def run(project):
    result = run_without_report(project, "x.yaml", "--jobs=1")
    assert result.returncode == 0, result.stderr


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    directory = tmp_path_factory.mktemp("finished")
    (directory / "x.yaml").write_text(EXPERIMENT)
    run(directory)
    return directory


@pytest.fixture
def project(finished, tmp_path):
    return shutil.copytree(finished, tmp_path / "moved")


def edit(project, old, new):
    file = project / "x.yaml"
    file.write_text(file.read_text().replace(old, new))


def load_warnings(project):
    """Return the warnings of `tb.load`, and check that the dashboard has the same."""
    root = project / "results/x"
    warnings = list(tb.load(root).records.warnings)
    (experiment,) = ResultIndex(root).read(root)
    assert [caveat.text for caveat in experiment.problems if caveat.kind == "version"] == warnings
    return warnings


def test_run_from_an_earlier_search(project, finished):
    edit(project, "[1, 2]", "[60, 80]")
    run(project)
    assert load_warnings(project) == []
    run_dir = "results/x/fedavg/seed=1"
    shutil.rmtree(project / run_dir)
    shutil.copytree(finished / run_dir, project / run_dir)  # as if the rerun had been interrupted
    (warning,) = load_warnings(project)
    assert warning.startswith("fedavg: ran with local_steps 10; tuning now selects")  # 10 is the default
    assert "ran with local_steps 10" in print_comparison(project, "x.yaml").stdout
    assert describe_tuning(tb.load(project / "results/x").records) == ""


def test_only_edits_of_values_are_flagged(project):
    edit(project, "{data: digits, model: softmax,", "  # a comment\n  {model: softmax, data: digits,")
    assert load_warnings(project) == []
    edit(project, "200 ms", "20 ms")
    assert load_warnings(project) == ["x.yaml has changed since it produced these results (network); run it again"]
    (project / "x.yaml").unlink()
    assert load_warnings(project) == []


def test_advice_for_a_new_target_works(project):
    edit(project, "85%", "70%")
    result = print_comparison(project, "x.yaml")
    assert result.returncode == 2
    for advice in ("tune.target to 85%", "testbed report results/x --target 70%"):
        assert advice in result.stderr
    edit(project, "trials: 2", "trials: 2, target: 85%")
    assert "70%" in print_comparison(project, "x.yaml").stdout
    assert load_warnings(project) == []
