"""Tests of `fair`, of schedules with units, and that no setting causes a verdict unnoticed."""

import json
import math
import random
from pathlib import Path

import pytest

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.analysis.text.headline import format_headline, format_title
from testbed.errors import UserError
from testbed.runner.loading import read_document
from testbed.runner.validation.settings_checks import preview_caveats
from testbed.spec.parsing.yaml_loader import Document
from testbed.workload.datasets.registry import DATASETS
from tests.support.cli import call_without_report, run_without_report
from tests.support.generated_experiments import ALGORITHMS, list_cases

TASK = {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1, "partition": {"quantity": 1}}
HORIZON = {"time": "5 s", "evaluate_every": "0.25 s", "target": "70%", "until_target": True}
STAR = {"preset": "star", "workers": 4, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}}
BASE = {
    "name": "x",
    "engine": "sim",
    "network": STAR,
    "workload": TASK,
    "compute": {"step": "40 ms", "slowdown": {"w4": 2}},
    "algorithms": list(ALGORITHMS),
    "horizon": HORIZON,
}
BIPARTITE = {"graph": "bipartite"}
DEFAULTS = {"weighting", "score", "graph"}
CUSTOM = """
from dataclasses import dataclass
from typing import Literal
from testbed.api import Algorithm, GraphChoice, GraphOptions, Traits

@dataclass(frozen=True)
class Hyper(GraphOptions):
    graph: {graphs} = "ring"

class Mine(Algorithm):
    Hyper = Hyper

    async def worker(self, node): ...

    def get_traits(self):
        return Traits(scored_model="replicas", {traits})
"""


def read(**sections):
    return read_document(Document("x", BASE | sections), Path("x.yaml"))


def list_kinds(sweep):
    return {caveat.kind for caveat in preview_caveats(sweep)["x"]} - {"untuned"}


def compare(directory, experiment):
    return Comparison(call_without_report(tb.run, experiment, results=directory, jobs=1, progress=False).records)


def test_fair_equals_the_three_settings_also_in_trials():
    tune = {"trials": 2}
    explicit = read(
        algorithms=["nbsync", {"netmax": BIPARTITE}, "fedavg", {"adpsgd": BIPARTITE}, "ssgd"],
        workload=TASK | {"weighting": "equal"},
        horizon=HORIZON | {"score": "average"},
        tune=tune,
    )
    fair = read(tune=tune)
    assert fair.runs == explicit.runs
    assert len(fair.first.searches) == 5 and fair.first.searches == explicit.first.searches
    assert not list_kinds(fair)


@pytest.mark.exhaustive
def test_papers_conventions_keep_their_warnings():
    sweep = read(fair=False, tune={"trials": 2})
    assert list_kinds(sweep) == DEFAULTS
    assert {(run.workload.weighting, run.horizon.score, run.same_start) for run in sweep.runs} == {
        ("", "consensus", False)
    }


@pytest.mark.exhaustive
def test_explicit_settings_win():
    sweep = read(workload=TASK | {"weighting": "samples"}, horizon=HORIZON | {"score": "consensus"})
    assert {(run.workload.weighting, run.horizon.score) for run in sweep.runs} == {("samples", "consensus")}
    assert list_kinds(sweep) == {"score"}


@pytest.mark.parametrize(
    ("algorithms", "graphs"),
    [
        (["adpsgd", "fedavg"], ["ring", ""]),
        (["adpsgd", "dpsgd"], ["ring", "ring"]),
        (["adpsgd", "prague"], ["bipartite", "complete"]),
        (["dpsgd", "netmax"], ["complete", "complete"]),
        (["adpsgd", {"netmax": {"graph": "complete"}}], ["complete", "complete"]),
        (["netmax", {"adpsgd": {"graph": "bipartite"}}], ["bipartite", "bipartite"]),
        ([{"netmax": {"graph": "complete"}}, {"adpsgd": {"graph": "ring"}}], ["complete", "ring"]),
        (["netmax", "adpsgd", {"adpsgd": {"graph": "ring", "label": "b"}}], ["bipartite", "bipartite", "ring"]),
        (["netmax", "planned_gossip"], ["complete", "planned"]),
    ],
)
@pytest.mark.exhaustive
def test_common_graph(algorithms, graphs):
    assert [run.algorithm.traits.graph for run in read(algorithms=algorithms).runs] == graphs


@pytest.mark.parametrize(
    ("graphs", "traits", "kinds"),
    [
        ("GraphChoice", "follows_weighting=True", set()),
        ("GraphChoice", "weighting='samples', follows_weighting=False", set()),
        ("GraphChoice", "", {"traits"}),
        ("Literal['ring']", "follows_weighting=True", {"graph"}),
    ],
)
@pytest.mark.exhaustive
def test_custom_algorithm_is_aligned_or_keeps_its_caveat(graphs, traits, kinds, tmp_path):
    (tmp_path / "mine.py").write_text(CUSTOM.format(graphs=graphs, traits=traits))
    network = STAR | {"workers": 6}  # a ring of four is bipartite too
    assert list_kinds(read(network=network, algorithms=[*ALGORITHMS, str(tmp_path / "mine.py")])) == kinds


@pytest.mark.exhaustive
def test_schedules_in_steps_and_epochs():
    epoch = DATASETS["digits"].num_samples
    schedule = {"lr_warm_up": "20 steps", "lr_cosine": "9 epochs", "lr_drops": {"2.25 epochs": 0.5, "1k": 0.1}}
    sweep = read(workload=TASK | schedule)
    workload = sweep.runs[0].workload
    assert (workload.lr_warm_up, workload.lr_cosine) == (20 * 4 * 16, 9 * epoch)
    assert workload.lr_drops == ((1000, 0.1), (round(2.25 * epoch), 0.5))
    assert not list_kinds(sweep)


@pytest.mark.parametrize("length", ["3 rounds", "1.5 steps", "-1 epochs", "0 epochs", "epochs", "1e15 steps"])
@pytest.mark.exhaustive
def test_invalid_length_is_refused(length):
    with pytest.raises(UserError, match=r"workload\.lr_cosine"):
        read(workload=TASK | {"lr_cosine": length})


def generate(number):
    """Combine a limit, an optimiser, a schedule and options that are not tuning."""
    rng = random.Random(number)
    options = {"fedavg": {"local_steps": rng.choice([1, 10, 10])}, "ssgd": {"aggregator": "mean"}}
    names = ["fedavg", *rng.sample([name for name in ALGORITHMS if name != "fedavg"], 2)]
    limit = [{"rounds": 6}, {"samples": 400}, {"rounds": 5, "samples": 2500}, {"samples": 4000}][number % 4]
    optimiser = rng.choice([{}, {"momentum": 0.9, "lr": 0.02}, {"optimizer": "adam", "lr": 0.005}])
    schedule = rng.choice([{}, {"lr_cosine": "30 epochs"}, {"lr_cosine": 200}, {"lr_drops": {"30": 0.5}}])
    return BASE | {
        "network": STAR | rng.choice([{}, {"events": [{"every": "1 s", "slowdown": [2, 20]}]}]),
        "algorithms": [{name: options.get(name, {})} for name in names],
        "workload": TASK | optimiser | schedule,
        "horizon": HORIZON | limit | {"sustain": rng.choice([1, 1, 2])},
        "seeds": [number + 1],
    }


@pytest.mark.parametrize("number", list_cases(6))
@pytest.mark.exhaustive
def test_no_setting_causes_a_verdict_unnoticed(number, tmp_path):
    experiment = generate(number)
    workload = experiment["workload"]
    summary = compare(tmp_path / "limited", experiment).summary
    kinds = {caveat.kind for caveat in summary.caveats}
    assert "untuned" in kinds and not kinds & DEFAULTS
    assert ("optimiser" in kinds) == ("momentum" in workload or "optimizer" in workload)
    assert ("schedule" in kinds) == ("lr_drops" in workload or workload.get("lr_cosine") == 200)

    if summary.winners:  # they must also win without the limits
        horizon = HORIZON | {"sustain": summary.sustain}
        unlimited = compare(tmp_path / "unlimited", experiment | {"horizon": horizon}).summary
        assert summary.winners[0].time.value <= unlimited.ranked[0].time.value + summary.resolution
    elif not summary.learned_nothing and min(summary.end_times.values()) < summary.horizon:
        keys = experiment["horizon"].keys() & {"rounds", "samples"}
        for text in (format_title(summary), format_headline(summary)):
            assert any(f"horizon.{key}" in text for key in keys)


@pytest.mark.parametrize(("samples", "key"), [(10**6, "horizon.rounds"), (200, "horizon.samples")])
@pytest.mark.exhaustive
def test_the_limit_that_stopped_a_rival_is_named(samples, key, tmp_path):
    """Eight rounds are 80 steps of FedAvg, but only 8 steps of SSGD, which are 512 samples."""
    horizon = HORIZON | {"rounds": 8, "samples": samples, "target": "85%"}
    summary = compare(tmp_path, BASE | {"algorithms": ["fedavg", "ssgd"], "horizon": horizon}).summary
    assert not summary.winners and key in format_headline(summary)
    if key == "horizon.rounds":
        assert math.isfinite(summary.ranked[0].time.value) and summary.verdict == "undecided"
        assert [caveat.subject for caveat in summary.caveats if caveat.kind == "limit"] == [("ssgd",)]


@pytest.mark.exhaustive
def test_note_only_if_the_user_chooses_a_graph_beyond_a_paper(tmp_path):
    horizon = HORIZON | {"time": "0.5 s"}
    (tmp_path / "x.yaml").write_text(json.dumps(BASE | {"algorithms": ["netmax", "adpsgd"], "horizon": horizon}))
    note = "Note: AD-PSGD: its paper covers only bipartite graphs"
    assert note in run_without_report(tmp_path, "x.yaml", "--set", "algorithms.netmax.graph=complete").stdout
    assert note not in run_without_report(tmp_path, "x.yaml", "--name", "default").stdout


def test_subclass_of_adpsgd_gets_the_bipartite_graph(tmp_path):
    (tmp_path / "mine.py").write_text("from algorithms.adpsgd import ADPSGD\n\nclass Mine(ADPSGD): ...\n")
    sweep = read(algorithms=["netmax", str(tmp_path / "mine.py")])
    assert {run.algorithm.traits.graph for run in sweep.runs} == {"bipartite"}
