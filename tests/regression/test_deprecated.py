"""Tests that old names accept their old arguments."""

import inspect
import pkgutil
from dataclasses import replace

import pandas as pd
import pytest
from matplotlib.figure import Figure

from testbed.analysis.figures.drawing.styles import assign_styles
from testbed.node.algorithm_loader import build_catalogue
from testbed.record import load_results
from testbed.record.results import create_empty_results
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.runner.tuner.tuning import apply_tuning
from tests.support.cli import run_without_report
from tests.support.result_factory import make_run_spec, write_demo_results

pytestmark = [pytest.mark.exhaustive, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
OLD_PARAMETERS = {
    "analysis.figures.energy:draw_energy": "results out_dir summary",
    "analysis.figures.metric_vs_time:curves": "axes steps column styles",
    "analysis.figures.metric_vs_time:score_curve": "axes label curve column style",
    "analysis.report.build:write_page": "results path summary descriptions",
    "analysis.report.curves:score_charts": "results summary",
    "runner.reporting.comparison:OneExperiment": "path results summary subdir",
    "runner.reporting.comparison:WholeSweep": "path sweep configs warnings subdir",
    "runner.reporting.settle:format_settle_advice": "sweep arguments results",
    "runner.tuner.tuning:keep_rates": "sweep results",
    "runner.tuner.tuning_trials:tried": "sweep results fractions",
    "runner.tuner.tuning_trials:try_out": "trials results executor listener keep_going",
}
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
algorithms: [fedavg]
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 50%}
tune: {lr: [0.05, 0.1]}
engine: sim
"""


def resolve(name):
    return pkgutil.resolve_name(f"testbed.{name}")


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    path = tmp_path_factory.mktemp("deprecated")
    (path / "small.yaml").write_text(EXPERIMENT)
    result = run_without_report(path, "small.yaml", "--jobs=1")
    assert result.returncode == 0, result.stderr
    return path


@pytest.mark.parametrize("name", OLD_PARAMETERS)
def test_alias_has_its_old_parameters(name):
    assert list(inspect.signature(resolve(name)).parameters) == OLD_PARAMETERS[name].split()


@pytest.mark.parametrize("name", ["curves", "draw_curves"])
def test_curves_are_drawn_from_a_frame(name):
    steps = pd.DataFrame({"algorithm": "a", "seed": [1, 1, 2, 2], "sent": [1.0, 2, 1, 2], "score": [0.2, 0.6, 0.4, 1]})
    axes = Figure().subplots()
    resolve(f"analysis.figures.metric_vs_time:{name}")(axes, steps, "sent", assign_styles(["a"], []))
    assert axes.lines[0].get_ydata() == pytest.approx([0.3, 0.8])


@pytest.mark.parametrize("name", ["score_curve", "draw_curve"])
def test_curve_is_drawn_from_a_frame(name):
    curve = pd.DataFrame({"time": [1, 2], "mean": [3, 4], "low": 0, "high": 5})
    axes = Figure().subplots()
    resolve(f"analysis.figures.metric_vs_time:{name}")(axes, "a", curve, "time", assign_styles(["a"], [])["a"])
    assert axes.lines[0].get_xydata().tolist() == [[1, 3], [2, 4]]


def test_outputs_take_results_and_a_summary(project, tmp_path):
    current = compare_directory(project / "results/small")
    results, summary = current.results, current.summary
    one = resolve("runner.reporting.comparison:OneExperiment")(current.path, results, summary)
    assert one.summary is summary and isinstance(current, type(one))
    whole = resolve("runner.reporting.comparison:WholeSweep")(
        current.path, current.sweep, current.configs, ("older code",)
    )
    assert whole.warnings == ("older code",)
    for name in ("draw_energy", "save_energy_figure"):
        assert resolve(f"analysis.figures.energy:{name}")(results, tmp_path, summary) == []
    for name in ("score_charts", "plot_scores"):
        assert len(resolve(f"analysis.report.curves:{name}")(results, summary)) == 4  # all axes but energy
    page = resolve("analysis.report.build:write_report")(results, tmp_path / "page.html", summary, {"fedavg": "Mine"})
    assert "Mine" in page.read_text()
    assert resolve("analysis.measures.payload_caveats:list_payload_warnings")(results) == []
    assert resolve("analysis.text.headline:format_control_warning")(summary) == ""


def test_removed_functions(project):
    comparison = compare_directory(project / "results/small")
    results = comparison.results
    assert resolve("analysis.text.failures:prefix_labels")({"a": "x", "b": "x", "c": ""}) == ["a and b: x"]
    assert resolve("analysis.text.sweep:list_sweep_failure_warnings")(comparison.sweep) == []
    assert resolve("analysis.measures.timing_caveats:format_caveats")(["a", "b"], {}) == ["Degraded: a (and 1 more)"]
    missed = pd.DataFrame({"algorithm": ["fedavg"], "seed": [1], "time": [float("inf")]})
    assert resolve("analysis.measures.summary:get_censoring_time")(results, missed, 2.0) == 2.0
    outcome = resolve("runner.tuner.tuning_trials:compute_outcomes")(results, results.horizon)["fedavg"]
    assert outcome.score == pytest.approx(comparison.summary.algorithms[0].final.value)
    assert resolve("runner.trial_cache:get_trial_result")([], project, lambda: outcome, True) is outcome
    list_warnings = resolve("spec.sections.algorithm_options:list_search_warnings")
    assert list_warnings([results.specs["fedavg", 1].algorithm], build_catalogue()) == []


def test_tuning_takes_a_results_directory(project):
    sweep, results = read_experiment(project / "small.yaml"), project / "results"
    fractions = resolve("runner.tuner.tuning_trials:lasting")(sweep, results)
    assert fractions == {"small": 1.0}
    assert list(resolve("runner.tuner.tuning_trials:tried")(sweep, results, fractions)["small"]["fedavg"]) == [
        0.05,
        0.1,
    ]
    assert resolve("runner.tuner.tuning_trials:so_far")(sweep, results) == (1.0, None)
    assert resolve("runner.tuner.tuning_trials:missing_trials")(sweep, results, again=False) == []
    assert not resolve("runner.tuner.tuning_trials:has_diverged")(sweep.runs[0], results)
    for name in ("try_out", "run_trials"):
        resolve(f"runner.tuner.tuning_trials:{name}")([], results, None, None, False)
    (tuning := results / "small/tuning.json").unlink()
    resolve("runner.tuner.tuning:keep_rates")(apply_tuning(sweep, results), results)
    assert tuning.exists()


def test_functions_that_found_a_runs_files(tmp_path):
    net = tmp_path / "net.py"
    net.write_text("import near\nFILE = 'a.json'")
    (tmp_path / "near.py").touch()
    (tmp_path / "a.json").write_text("1")
    run = make_run_spec("ssgd", 1)
    run = replace(run, workload=replace(run.workload, model=f"{net}:build"))
    assert resolve("spec.user_code:find_source_files")(run.workload.model) == [net]
    assert resolve("record.provenance.user_code:find_user_files")(run) == {"model.py": net}
    assert resolve("record.provenance.user_code:find_program_files")(run.algorithm) == []
    assert list(resolve("record.provenance.user_code:read_with_imports")(net)) == ["net.py", "near.py"]
    stored = {"manifest": {name: {"role": "model", "path": str(tmp_path / name)} for name in ("a.json", "gone.json")}}
    assert list(resolve("record.provenance.user_code:hash_recorded_files")(stored, run)) == ["a.json"]
    assert resolve("record.provenance.input_files:find_inputs")(run) == {"input:a.json": tmp_path / "a.json"}


def test_lists_and_flags_that_traits_replaced():
    rows = resolve("spec.builtin_algorithms:BUILTIN_ALGORITHMS")
    assert rows["nbsync"].is_stale and rows["fedavg"].weights_by_samples and rows["demo"].is_shape_dependent
    assert sum(row.is_stale for row in rows.values()) == 13
    assert len(resolve("spec.builtin_algorithms:RING_ALGORITHMS")) == 10
    assert resolve("analysis.timing_caveats:SHAPE_COMPRESSORS") == ("demo", "powersgd")

    specs = {(name, 1): make_run_spec(name, 1) for name in ("fedavg", "nbsync", "prague")}
    results = replace(create_empty_results(), specs=specs)
    assert resolve("analysis.measures.validity.weighting:find_weightings")(results)["fedavg"] == "samples"
    assert resolve("analysis.measures.replicas:find_stale_servers")(results) == ["nbsync"]
    assert resolve("analysis.measures.replicas:find_averaged")(results.metrics) == []
    assert resolve("analysis.measures.validity.graphs:group_by_graph")(results) == [{"prague": "complete"}]
    assert resolve("analysis.measures.validity.graphs:get_fixed_graph")(specs["prague", 1]) == "complete"
    assert resolve("analysis.algorithm_names:load_builtin")(specs["fedavg", 1].algorithm).roles == ("server",)


def test_spreads_labels_within_axes() -> None:
    spread_labels = resolve("analysis.figures.comparison:spread_labels")
    assert spread_labels({"a": 0.2, "b": 0.8}, 0.1) == pytest.approx({"a": 0.2, "b": 0.8})
    assert spread_labels({"a": 0.5, "b": 0.52}, 0.1) == pytest.approx({"a": 0.46, "b": 0.56})
    assert spread_labels({"a": 0.98, "b": 0.99}, 0.1) == pytest.approx({"a": 0.9, "b": 1.0})
    positions = spread_labels({str(i): 0.5 for i in range(21)}, 0.1)
    assert sorted(positions.values()) == pytest.approx([i / 20 for i in range(21)])


def test_subtitle_describes_setup(tmp_path):
    write_demo_results(tmp_path)
    lines = resolve("analysis.text.caption:format_subtitle")(load_results(tmp_path, "demo"))
    assert [line.replace("\N{EN DASH}", "-") for line in lines] == [
        "demo: 2 workers, star, with a bandwidth of 10-100 Mbit/s and a round-trip time to the server of 20-40 ms; "
        "mlp on mnist (iid), with a batch size of 32 and a learning rate of 0.1; seeds 1-3",
        "times are measured in virtual time on an emulated network with Linux TCP; "
        "Cubic congestion control, slow start after idle and buffers sized for the path; "
        "a modelled time of 40 ms per step and a slowdown factor of 1-3",
    ]


def test_short_forms_of_settings(tmp_path):
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    run = results.specs["fedavg", 1]

    def call(name, *args, **kwargs):
        return resolve(f"analysis.text.{name}")(*args, **kwargs)

    bandwidth, rtt = call("environment:list_link_ranges", run.network)
    assert bandwidth.endswith("100 Mbit/s") and rtt.endswith("40 ms")
    assert call("caption:list_network_settings", [results], ()) == [bandwidth, rtt]
    assert call("events:describe_events", [], left_out=["loss"]) == call("failures:describe_failures", results) == ""
    assert "40 ms" in call("environment:describe_compute", run.compute)
    assert call("environment:describe_tcp", run.tcp) == "cubic, slow start after idle"
    assert call("costs:format_throughputs", replace(run.compute, aggregation=8 * 5e9)) == ["aggregation 5 GB/s"]
    assert call("workload:format_learning_rates", run.workload, {"a": 0.1, "b": 0.2}) == "lr 0.1 (a), 0.2 (b)"
    assert "a batch size of 32" in call("workload:describe_optimiser", run.workload, {}, False)
    assert len(resolve("analysis.checks.simulation:list_routine_caveats")()) == 4  # two models, two severities


def test_interpreters_for_workloads(tmp_path):
    path = tmp_path / "layout.json"
    resolve("workload.layout:run_builder")(["testbed.workload.layout", "cnn", "digits", str(path)], "cnn", "digits")
    result = resolve("usercode.workload_calls:run_workload_module")([], "json.tool", ["--compact", str(path)], 60)
    assert b'bias",[10]' in result.stdout  # one for each digit


def test_settle_advice_is_empty_for_one_algorithm(project):
    sweep = resolve("runner.reporting.stored_runs:compare_directory")(project / "results" / "small").sweep
    assert resolve("runner.reporting.settle:format_settle_advice")(sweep, ["small.yaml"], project / "results") == ""
