"""The centralised reference: where it runs, how long, and what the answer says about it."""

import numpy as np
import pytest
import yaml

from testbed.analysis.comparison import Comparison
from testbed.analysis.text.sweep import describe_lead
from testbed.engines.hosts.refusals import require_supported
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.spec.run import Workload
from testbed.workload.partition.pooled_sampling import PooledSampler
from tests.support.site_data import NETWORK, make_sections, run_sites, write_sites

NUM_SAMPLES = 210
TIMED = {"time": "4 s", "evaluate_every": "0.1 s"}
SUBCLASSES = {
    "derived": "from algorithms.centralised import Centralised\nclass Derived(Centralised):\n    pass\n",
    "pooling": """
from dataclasses import replace
from algorithms.fedavg import FedAvg

class Pooling(FedAvg):
    def get_traits(self):
        return replace(super().get_traits(), pools_data=True)
""",
}


@pytest.fixture
def directory(tmp_path):
    write_sites(tmp_path)
    return tmp_path


def read(directory, **sections):
    (directory / "x.yaml").write_text(yaml.safe_dump(make_sections(directory, **sections)))
    return read_experiment(directory / "x.yaml")


def list_warnings(results):
    return [caveat for caveat in Comparison(results.records).caveats if caveat.severity != "note"]


@pytest.mark.parametrize("weighting", ["", "equal"])
def test_any_batches_follow_one_stream(weighting):
    shards = [np.arange(0, 7), np.arange(7, 10), np.arange(10, 11)]
    sampler = PooledSampler(shards, Workload("digits", "softmax", 4, 0.1, weighting=weighting), 1, 0)
    stream = sampler.take(0, 11 * 63)
    for size in (1, 2, 5, 40):
        batches = [sampler.take(start, size) for start in range(0, 200, size)]
        assert np.array_equal(np.concatenate(batches), stream[:200])
    counts = np.bincount(stream)
    assert list(counts) == ([33] * 7 + [77] * 3 + [231] if weighting else [63] * 11)


@pytest.mark.parametrize(
    ("slowdown", "entry", "worker"), [([1, 1, 1], {}, "w1"), ([2, 1, 1], {}, "w2"), ([2, 1, 3], {"worker": "w3"}, "w3")]
)
def test_one_worker_trains_and_is_paid_for(directory, slowdown, entry, worker):
    compute = {"step": "100 ms", "slowdown": slowdown}
    energy = {"computing": "10 W", "waiting": "3 W"}
    sections = {"compute": compute, "energy": energy, "horizon": {"epochs": 1}}
    results = run_sites(directory, algorithms=[{"centralised": entry}], **sections)
    seconds = 21 * 0.1 * slowdown[int(worker[1]) - 1]
    assert set(results.spans["node"]) == {worker}
    assert results.spans["end"].max() == pytest.approx(seconds, abs=0.02)
    assert results.energy["energy"].sum() == pytest.approx(10 * seconds, abs=0.2)
    assert "Only the reference has finished runs" in results.answer


@pytest.mark.parametrize(("horizon", "steps"), [({"rounds": 1}, 14), ({"rounds": 3}, 40), ({"epochs": 0.5}, 7)])
def test_a_round_is_an_epoch(directory, horizon, steps):
    results = run_sites(directory, algorithms=[{"centralised": {"batch_size": 16}}], horizon=horizon)
    last = results.metrics.sort_values("time").iloc[-1]
    assert last["samples"] == 16 * steps
    assert last["version"] == horizon.get("rounds", 1)


@pytest.mark.slow
@pytest.mark.parametrize("horizon", [TIMED, TIMED | {"target": "70%"}, TIMED | {"target": "99%"}])
def test_references_change_no_verdict(directory, horizon):
    for name, source in SUBCLASSES.items():
        (directory / f"{name}.py").write_text(source)
    references = ["centralised", *(str(directory / f"{name}.py") for name in SUBCLASSES)]
    rivals = [{"fedavg": {"lr": 0.01}}, {"use": "fedavg", "label": "slow", "lr": 0.001}]
    compute = {"step": "100 ms", "slowdown": [2, 1, 3]}
    without = run_sites(directory, algorithms=rivals, horizon=horizon, compute=compute)
    results = run_sites(directory, algorithms=rivals + references, horizon=horizon, compute=compute)

    before, after = Comparison(without.records).summary, Comparison(results.records).summary
    assert (after.verdict, after.ranked) == (before.verdict, before.ranked)
    assert [item.kind for item in list_warnings(results)] == [item.kind for item in list_warnings(without)]
    assert results.answer.count("With the data pooled") == 3
    assert [name.endswith(" (reference)") for name in results.styles["name"]] == [False, False, True, True, True]
    curves = dict(iter(results.scores.groupby("algorithm")[["time", "score"]]))
    assert np.array_equal(curves["derived"], curves["centralised"])


def test_answer_says_if_only_the_reference_is_untuned(directory):
    tuned = {"fedavg": {"tuned": True}}
    results = run_sites(directory, algorithms=[tuned, "centralised"])
    score = results.scores.query("algorithm == 'centralised'")["score"].iloc[-1]
    assert f"Centralised (reference) ends at {score:.1%}, but only it is untuned." in results.answer
    for algorithms in (["fedavg", "centralised"], [tuned, {"centralised": {"tuned": True}}]):
        assert "untuned" not in run_sites(directory, algorithms=algorithms).answer


@pytest.mark.parametrize("outage", [{}, {"duration": "1 s"}])
def test_only_the_failure_of_its_worker_is_reported(directory, outage):
    sections = {"algorithms": ["centralised"], "horizon": TIMED}
    failed = run_sites(directory, name="a", failures={"w1": {"at": "1 s", **outage}}, **sections)
    assert "but its worker, w1, failed at 1 s;" in failed.answer
    spared = run_sites(directory, name="b", failures={"w2": {"at": "1 s", **outage}}, **sections)
    assert "failed" not in spared.answer and not list_warnings(spared)
    assert set(spared.metrics.query("version > 0")["node"]) == {"w1"}  # one model, and no average
    assert list(spared.scores["score"]) == list(run_sites(directory, **sections).scores["score"])


@pytest.mark.slow
def test_figure_is_not_widened_for_a_failed_worker(directory):
    sections = {"algorithms": ["fedavg", {"centralised": {"worker": "w3"}}], "horizon": {"epochs": 6, "time": "60 s"}}
    results = run_sites(directory, failures={"w3": "9 s"}, **sections)
    ends = results.metrics.query("version > 0").groupby("algorithm")["time"].max()
    assert ends["fedavg"] < 9
    assert results.plot().axes[1].get_xlim()[1] < 9


def test_says_why_it_never_trains(directory):
    results = run_sites(directory, algorithms=["centralised"], horizon=TIMED, failures={"w1": {"joins": "1 s"}})
    assert 'never trains, as its worker, w1, is absent at the start; set its "worker" to another.' in results.answer
    assert not list_warnings(results)


def test_warns_if_its_loss_is_not_that_of_its_rivals(directory):
    (warning,) = list_warnings(run_sites(directory, algorithms=["allreduce", "centralised"], fair=False))
    assert "equally in AllReduce, but by their samples in Centralised (reference)" in warning.text
    assert not list_warnings(run_sites(directory, name="fair", algorithms=["allreduce", "centralised"]))


@pytest.mark.slow
def test_sweep_gives_the_range_of_its_times(directory):
    matrix = {"compute.step": ["50 ms", "100 ms"]}
    results = run_sites(
        directory, algorithms=["fedavg", "centralised"], horizon=TIMED | {"target": "70%"}, matrix=matrix
    )
    low, high = sorted(results.summary.query("algorithm == 'centralised'")["time"])
    assert f"With the data pooled, Centralised (reference) takes {low:g} s to {high:g} s." in results.answer
    assert describe_lead(Comparison(results.configurations[0].records).summary) == "no rival"


@pytest.mark.slow
def test_sweep_of_references_alone_denies_no_target(directory):
    matrix = {"compute.step": ["50 ms", "100 ms"]}
    results = run_sites(directory, algorithms=["centralised"], horizon=TIMED | {"target": "70%"}, matrix=matrix)
    assert results.answer.startswith("Only the reference has finished runs, and it is not ranked. With the data pooled")
    both = ["centralised", {"centralised": {"label": "averaged", "average": True}}]
    assert run_sites(directory, name="b", algorithms=both, horizon=TIMED).answer.startswith("Only references have")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("algorithms", "target", "start"),
    [
        (["local", "centralised"], {}, "Only the control and the reference have finished runs"),
        (["local", "centralised"], {"target": "60%"}, "Only the control and the reference have finished runs"),
        (["local"], {"target": "60%"}, "Only the control has finished runs"),
        (["local"], {}, "After 4 s, the accuracy of Local is"),
    ],
)
def test_sweep_without_a_ranked_algorithm_names_what_ran(directory, algorithms, target, start):
    matrix = {"compute.step": ["50 ms", "100 ms"]}
    assert run_sites(directory, algorithms=algorithms, horizon=TIMED | target, matrix=matrix).answer.startswith(start)


@pytest.mark.slow
def test_sweep_names_the_control_and_the_reference_of_different_configurations(directory):
    matrix = {"algorithms": {"a": ["local"], "b": ["centralised"]}}
    answer = run_sites(directory, horizon=TIMED, matrix=matrix).answer
    assert answer.startswith("Only the control and the reference have finished runs")


@pytest.mark.slow
def test_sweep_of_a_control_says_if_nothing_was_learned(directory):
    sections = {"horizon": TIMED | {"target": "90%"}, "matrix": {"workload.lr": [1e-6, 2e-6]}}
    assert run_sites(directory, algorithms=["local"], **sections).answer.startswith("Nothing was learned")


def test_names(directory):
    assert read(directory, algorithms=["centralized"]).runs[0].algorithm.name == "centralised"
    with pytest.raises(UserError, match='use "centralised"'):
        read(directory, algorithms=["pooled"])
    with pytest.raises(UserError, match='"w9" is not a worker'):
        read(directory, algorithms=[{"centralised": {"worker": "w9"}}])
    files = {site: f"{directory}/{site}_train.csv" for site in ("oslo", "lima")}
    with pytest.raises(UserError, match='add the algorithm "centralised"'):
        read(directory, network=NETWORK | {"workers": ["w1"]}, workload={"data": {"files": files, "label": "y"}})


def test_real_hosts_refuse_it(directory):
    with pytest.raises(UserError, match="centralised trains on other sites' data"):
        require_supported(read(directory))
