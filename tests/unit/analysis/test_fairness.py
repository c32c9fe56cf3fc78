"""Tests of the outputs that name the score, and of the warnings about comparisons that are not like with like."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.exports import export
from testbed.analysis.measures.retarget import retarget
from testbed.analysis.report.tables import build_result_table
from testbed.analysis.text.scores import describe_scores
from testbed.engines.preflight import require_engines
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.terminal.answer import build_answer_table
from testbed.terminal.console import render_plain
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

WORKLOAD = {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1}
HORIZON = {"time": "2 s", "evaluate_every": "0.25 s", "target": "60%"}
SITES = """
import numpy as np

def load():
    rng, data = np.random.default_rng(0), {}
    for split in ("train", "test"):
        groups = np.repeat(["w1", "w2", "w3"], [160, 20, 20])
        inputs = rng.normal(size=(200, 4)).astype(np.float32)
        data |= {f"{split}_inputs": inputs, f"{split}_labels": (inputs[:, 0] > 0) * 1, f"{split}_groups": groups}
    return data
"""


def compare(directory: Path, algorithms, workload=None, **horizon) -> Comparison:
    experiment = {
        "engine": "sim",
        "fair": False,  # these checks concern the papers' own conventions
        "network": {"preset": "star", "workers": 3, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}},
        "workload": WORKLOAD | (workload or {}), "compute": {"step": "20 ms", "slowdown": [1, 2, 3]},
        "algorithms": algorithms, "horizon": HORIZON | horizon,
    }  # fmt: skip
    runs = read_document(Document("x", experiment), directory / "x.yaml").runs
    executor = LocalExecutor(require_engines(runs), jobs=1, timeout=TIMEOUT)
    executor.run([(run, RunDir.for_run(directory, run)) for run in runs], lambda _: None, keep_going=False)
    return Comparison(load_results(directory, "x"))


def list_caveats(comparison: Comparison, kind: str):
    return [caveat for caveat in comparison.caveats if caveat.kind == kind]


@pytest.fixture(scope="module")
def by_score(tmp_path_factory):
    algorithms = ["nbsync", "adpsgd", "fedavg", {"halos": {"merge_after": 2}}]
    return {
        score: compare(tmp_path_factory.mktemp(score), algorithms, score=score) for score in ("average", "consensus")
    }


def test_held_model_has_the_result_that_consensus_ranks(by_score):
    average, consensus = by_score["average"], by_score["consensus"]
    held = average.scores["nbsync"]["workers"]
    assert (held.time, held.final) == (consensus.ranking["nbsync"].time.value, consensus.ranking["nbsync"].final.value)
    metrics = average.results.metrics
    last = metrics[(metrics["algorithm"] == "nbsync") & (metrics["node"] == MEAN)].iloc[-1]
    assert average.ranking["nbsync"].final.value == last["accuracy"]
    for label in ("adpsgd", "fedavg"):
        assert average.ranking[label].times == consensus.ranking[label].times


def test_outputs_name_the_score_beside_the_held_model(by_score, tmp_path):
    comparison = by_score["average"]
    held = f"{by_score['consensus'].ranking['nbsync'].final.value:.1%}"
    text = describe_scores(comparison.summary)
    assert text.startswith('Accuracy is measured on the average of the workers\' models. "Own model" is the')
    assert "a node's model before a final average" in text and "deploy" not in text
    terminal = render_plain(build_answer_table(comparison.summary), width=120)
    table = build_result_table(comparison.summary)
    cells = {row[0].text: row[table.headings.index("Own model")].text for row in table.rows}
    assert cells["NBSync"] == held and "average of the workers' models" in table.note
    _, markdown, latex = export(comparison, tmp_path)
    for output in (terminal, markdown.read_text(), latex.read_text().replace("\\%", "%")):
        assert any("NBSync" in line and held in line[-12:] for line in output.splitlines())
    assert set(comparison.frame["score"]) == {"average"}
    assert "own model" in markdown.read_text() and "held" not in markdown.read_text()


def test_own_model_column_has_a_score_even_if_all_reach_the_target(by_score):
    comparison = Comparison(retarget(by_score["average"].results, "accuracy", 0.15))
    heading, *rows = render_plain(build_answer_table(comparison.summary), width=120).strip().splitlines()
    assert heading.split()[-3:] == ["Accuracy", "Own", "model"]
    (fedavg,) = (row for row in rows if row.startswith("FedAvg"))
    assert fedavg.split()[-1] == f"{comparison.ranking['fedavg'].final.value:.1%}"


def test_mixed_kinds_of_model_are_named(by_score):
    (caveat,) = list_caveats(by_score["consensus"], "score")
    assert str(caveat) == (
        "Different kinds of model are scored: the server's model for HALoS and NBSync, but the average of the workers' "
        'models for AD-PSGD; add "score: average" to horizon, which is the default with "fair: true"'
    )
    assert [caveat.subject for caveat in list_caveats(by_score["average"], "score")] == [("halos",)]


def test_average_that_lags_behind_the_servers_model_is_reported(by_score):
    results = by_score["average"].results
    metrics = results.metrics.copy()
    is_nbsync = metrics["algorithm"] == "nbsync"
    metrics.loc[is_nbsync, "accuracy"] = 0.9
    assert not list_caveats(Comparison(replace(results, metrics=metrics.copy())), "handicap")
    metrics.loc[
        is_nbsync & ((metrics["node"] == MEAN) & (metrics["time"] < 1.5) | (metrics["time"] == 0)), "accuracy"
    ] = 0
    assert [item.subject for item in list_caveats(Comparison(replace(results, metrics=metrics)), "handicap")] == [
        ("nbsync",)
    ]


def test_equal_sites_need_no_weighting(by_score):
    assert not list_caveats(by_score["average"], "weighting")


@pytest.mark.parametrize(
    ("weighting", "expected"),
    [
        (
            {},
            "The algorithms minimise different losses: w1 has 80% of the samples, and workers count equally in "
            "SCAFFOLD and SSGD, but by their samples in FedAvg",
        ),
        ({"weighting": "samples"}, "workload.weighting is ignored by SCAFFOLD, although w1 has 80% of the samples"),
        ({"weighting": "equal"}, None),
    ],
)
def test_unequal_sites_are_weighted_alike_or_reported(tmp_path, weighting, expected):
    (tmp_path / "sites.py").write_text(SITES)
    workload = {"data": "./sites.py:load", "partition": "natural", **weighting}
    comparison = compare(tmp_path, [{"fedavg": {"local_steps": 1}}, "scaffold", "ssgd"], workload, time="1 s")
    assert [caveat.text for caveat in list_caveats(comparison, "weighting")] == ([expected] if expected else [])
    final = comparison.results.metrics.groupby("algorithm")["loss"].last()
    assert (final["fedavg"] == pytest.approx(final["ssgd"], rel=1e-4)) == bool(weighting)
