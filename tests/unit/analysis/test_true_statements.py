"""Tests that bounds, diagnoses and labels claim no more than the runs show."""

import math
from dataclasses import replace

import pytest

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.analysis.exports import format_comparison
from testbed.analysis.figures.comparison import plot_time_to_accuracy
from testbed.analysis.measures.replicas import ScoreOutcome, compare_scores
from testbed.analysis.quantities import format_factor
from testbed.analysis.text.explanation import describe_bottleneck
from testbed.analysis.text.headline import format_headline
from testbed.analysis.text.outcomes import format_outcome, format_time_to_target
from testbed.analysis.text.scores import describe_score_gap
from testbed.record.evaluations import Evaluations
from testbed.record.host_usage import USAGE_NOTES
from testbed.record.results import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN, write_rows
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, ProgramSpec
from tests.support.cli import call_without_report, run_cli
from tests.support.result_factory import FakeRun, build_star, make_run_spec

pytestmark = pytest.mark.exhaustive

MISSES = [(10.0, 0.5), (120.0, 0.7)]


def compare(directory, runs):
    for run in runs:
        run.write(directory)
    return Comparison(load_results(directory, "demo"))


def write_run(directory, spec, **tables):
    run_dir = RunDir.for_run(directory, spec)
    run_dir.begin(spec, {})
    for table, rows in tables.items():
        write_rows(run_dir.table_path(table), table, rows)
    run_dir.finish()
    return Comparison(load_results(directory, "demo"))


def test_median_between_a_time_and_a_censored_time(tmp_path):
    """The median exceeds (111.3 + 120) / 2 = 115.65 s, which must not be rounded up."""
    runs = [FakeRun("fedavg", seed, [(10.0, 0.8)]) for seed in (1, 2)]
    comparison = compare(tmp_path, [*runs, FakeRun("ssgd", 1, [(111.3, 0.8)]), FakeRun("ssgd", 2, MISSES)])
    fast, slow = comparison.summary.algorithms
    assert format_outcome(slow) == format_outcome(replace(slow, censored={})) == "> 115 s"
    assert format_time_to_target(slow) == "> 115 s (111 to > 120; 1 of 2 seeds)"
    assert "> 115 [111, > 120]" in format_comparison(comparison).to_numpy()
    assert format_factor(fast.speedup.factor, fast.speedup.bound) == "11x"
    assert "SSGD does not reach it within 120 s in half of the seeds." in format_headline(comparison.summary)


def test_no_speedup_over_a_median_that_may_be_shorter(tmp_path):
    runs = [FakeRun("fedavg", seed, [(100.0, 0.8)]) for seed in (1, 2)]
    comparison = compare(tmp_path, [*runs, FakeRun("ssgd", 1, [(20.0, 0.8)]), FakeRun("ssgd", 2, MISSES)])
    assert (comparison.baseline, comparison.ranking["ssgd"].speedup) == ("fedavg", None)


def test_unconfirmed_crossing_limits_the_bound(tmp_path):
    spec = replace(make_run_spec("ssgd", 1), horizon=Horizon(120.0, 2.0, 0.8, sustain=3))
    rows = FakeRun("ssgd", 1, [(50.0, 0.9), (116.0, 0.7), (118.0, 0.8), (120.0, 0.8)]).build_rows()
    assert format_outcome(write_run(tmp_path, spec, **rows).ranking["ssgd"]) == "> 118 s"


@pytest.mark.parametrize(
    ("final", "goal"),
    [(0.864, "80% for 3 consecutive evaluations"), (0.8, "80% for 3 consecutive evaluations"), (0.79, "80%")],
)
def test_missed_target_names_sustain_if_the_final_score_meets_it(tmp_path, final, goal):
    spec = replace(make_run_spec("ssgd", 1), horizon=Horizon(120.0, 2.0, 0.8, sustain=3))
    rows = FakeRun("ssgd", 1, [(116.0, 0.7), (118.0, final), (120.0, final)]).build_rows()
    headline = format_headline(write_run(tmp_path, spec, **rows).summary)
    assert headline.startswith(f"SSGD does not reach {goal} within 120 s; it ends at {final:.1%}.")


def test_workers_bound_is_the_median_end_of_the_runs(tmp_path):
    ends = {1: 10.0, 2: 20.0, 3: 90.0}
    metrics = compare(tmp_path, [FakeRun("x", seed, [(end, 0.8), (end, 0.6)]) for seed, end in ends.items()])
    metrics = metrics.results.metrics.assign(node=[MEAN, "w0"] * 3, distance=1.0)
    outcome = compare_scores(metrics, Horizon(120.0, 2.0, 0.8), ends)["workers"]
    assert (outcome.time, outcome.bound) == (math.inf, 20.0)


@pytest.mark.parametrize(("workers", "is_shown"), [(0.6, True), (0.79, False)])
def test_gap_between_the_consensus_model_and_the_workers(tmp_path, workers, is_shown):
    summary = compare(tmp_path, [FakeRun("adpsgd", 1, [(10.0, 0.81)])]).summary
    scores = {"consensus": ScoreOutcome(10.0, 0.81), "workers": ScoreOutcome(math.inf, workers)}
    summary = replace(summary, algorithms=(replace(summary.algorithms[0], scores=scores),))
    expected = "AD-PSGD is scored by the average of its workers' models (81.0%); individually, they score 60.0%."
    assert describe_score_gap(summary) == (expected if is_shown else "")
    assert not describe_score_gap(replace(summary, score="workers"))


def test_two_versions_at_the_instant_of_the_target(tmp_path):
    spec = replace(make_run_spec("x", 1), horizon=Horizon(120.0, 2.0, 0.8, until_target=True))
    spec = replace(spec, workload=replace(spec.workload, save_model="all"))
    evaluations = Evaluations(spec)
    for row in FakeRun("x", 1, [(36.0, 0.85), (36.0, 0.75)]).build_rows()["metrics"]:
        evaluations.add({**row, "distance": None, "by_worker": [(1.0, 0.5)] * 2})
    comparison = write_run(tmp_path, spec, metrics=evaluations.metrics)
    assert evaluations.score == comparison.ranking["x"].final.value == 0.85
    assert [item.text for item in comparison.caveats if item.kind == "saved"] == [
        "The saved model of x seed 1 scores 75.0%, as it replaced the version that met the target"
    ]


def write_program(directory, packets):
    """Write a program that computes for 50 ms in every 5 s, exits at 50 s, and sends `packets` per second and port."""
    algorithm = AlgorithmConfig("ddp", "ddp", programs=(ProgramSpec("train", ("w0", "w1")),))
    spec = make_run_spec("ddp", 1, network=replace(build_star(), name="sites"))
    spec = replace(spec, algorithm=algorithm, horizon=Horizon(120.0, 1.0, 3.0, metric="loss"))
    losses, ports = [18, 31, 26, 21, 15, 12, 8, 2, 1], [port for link in spec.network.links for port in link.ports]
    return write_run(
        directory,
        spec,
        metrics=[
            {"time": 5.0 * i, "node": "w0", "version": i, "samples": 0, "loss": x, "accuracy": None}
            for i, x in enumerate(losses, 1)
        ],
        spans=[
            {"node": node, "phase": "compute", "start": 5.0 * i, "end": 5.0 * i + 0.05}
            for i in range(10)
            for node in spec.network.workers
        ],
        links=[
            {
                "time": float(time),
                "port": port,
                "bytes": 100 * packets * time,
                "packets": packets * time,
                "drops": 0,
                "queue": 0,
            }
            for time in range(51)
            for port in ports
        ],
        notes=[{"time": 50.0, "node": "w0", "name": USAGE_NOTES["steps"], "peer": "", "value": 10.0}],
    )


@pytest.mark.parametrize(
    ("packets", "cause"),
    [
        (20, "latency (60 ms round trip), judging by the link counters"),
        (0, "an unknown cause, such as a sleep or a timeout; testbed what-if tests each limit"),
    ],
)
def test_waits_of_a_program(tmp_path, packets, cause):
    expected = f"ddp waits 99% of the time (until the target) for {cause}."
    assert describe_bottleneck(write_program(tmp_path, packets), "ddp") == expected


def test_figure_of_a_program(tmp_path):
    figure = plot_time_to_accuracy(write_program(tmp_path, 20))
    axes = next(axes for axes in figure.axes if axes.get_ylabel())
    assert (axes.get_ylabel(), axes.get_xlim()) == ("Loss", (0, 50))
    assert axes.get_ylim()[0] <= 1 and axes.get_ylim()[1] >= 31
    assert "The workers run external programs. The network has 2 workers at 2 sites, with " in figure.setup


def test_unequal_tuning(tmp_path):
    """The experiment fixes everything but the local steps of one FedAvg. The control and `chosen` need no search."""
    chosen = {"use": "fedavg", "label": "chosen", "local_steps": 3, "lr": 0.2, "sgd_momentum": 0}
    experiment = {
        "name": "x",
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "1 Gbit/s", "rtt": "1 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1},
        "compute": {"step": "100 ms"},
        "horizon": {"time": "4 s", "evaluate_every": "2 s", "target": "100%"},
        "algorithms": [{"use": "fedavg", "label": "fixed", "local_steps": 5}, "fedavg", "local", chosen],
        "tune": {"trials": 3, "lr": [0.1], "momentum": [0]},
    }
    comparison = Comparison(
        call_without_report(tb.run, experiment, engine="sim", results=tmp_path, jobs=1, progress=False).records
    )
    (caveat,) = (item for item in comparison.caveats if item.kind == "tuning")
    assert caveat.text == "Tuning tried 1 configuration of fixed but 3 of FedAvg"


def test_network_show_omits_former_site_names(tmp_path):
    (tmp_path / "sites.csv").write_text("from,to,RTT (ms),Mbit/s\nSão Paulo,Frankfurt,204,60\n", encoding="utf-8")
    result = run_cli(tmp_path, "network", "show", str(tmp_path / "sites.csv"), "--output", str(tmp_path))
    assert "Frankfurt" in result.stdout and "0.1.0" not in result.stdout
