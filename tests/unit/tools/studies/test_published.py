"""Tests for stored summaries, the tables generated from them, and the check for out-of-date results."""

import subprocess
import sys
from dataclasses import replace

import pandas as pd
import pytest

from docs.generators.atlas_tables import format_leaders, format_times_by_task
from docs.generators.published_tables import format_both_scores
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.engines.virtual.kernel import recipe
from testbed.errors import UserError
from testbed.paths import PROJECT
from testbed.record.annotations.scale_error import ScaleEstimate
from testbed.runner.loading import read_experiment
from testbed.spec.metric import ACCURACY
from testbed.tools.studies.claim_schema import Claim
from testbed.tools.studies.pages.claim_grid import combine_verdicts, format_grid
from testbed.tools.studies.pages.rankings import format_profile_table, format_time_table
from testbed.tools.studies.performance_profile import compute_profiles
from testbed.tools.studies.published import (
    Publication,
    hash_experiment,
    list_changes,
    publish,
    read_publication,
    write_publication,
)
from tests.support.cli import run_cli
from tests.support.manual import PAGES
from tests.support.timeout import TIMEOUT

INF = float("inf")
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
matrix:
  network.links.bandwidth: [1 Mbit/s, 5 Mbit/s, 10 Mbit/s]
  workload.batch_size: [8, 16]
algorithms: [ssgd, fedavg]
tune: {trials: 1}
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 99%}
engine: sim
"""
ONLY = ("bandwidth=5 Mbit/s", "bandwidth=1 Mbit/s", "batch_size=8")


def make_summary(**times):
    """Summarise five seeds that take 98% to 102% of each time."""
    results = []
    for label, time in sorted(times.items(), key=lambda item: item[1]):
        by_seed = {seed: time * (1 + (seed * len(label) % 5 - 2) / 100) for seed in range(5)}
        estimate, scores = Estimate(time, 0.98 * time, 1.02 * time), {}
        if label == "gossip":
            scores = {"consensus": ScoreOutcome(time, 0.9), "workers": ScoreOutcome(INF, 0.8)}
        reached = 5 if time < INF else 0
        options = {"limit": 100.0, "censored_at": 100.0, "scores": scores}
        results.append(AlgorithmSummary(label, 5, reached, estimate, by_seed, *[None] * 8, **options))
    return Summary("x", ACCURACY, 0.8, 100.0, 0.01, "", tuple(results), (), (), 5 * len(times))


GRID = {"near": make_summary(a=10.0, bb=10.1, gossip=25.0), "far": make_summary(a=40.0, bb=20.0, last=INF)}
SWEEP = SweepSummary("x", tuple(({"network": name}, summary) for name, summary in GRID.items()))


def test_profiles_count_missed_targets_and_eliminated_algorithms_as_unsolved():
    profiles = compute_profiles(SWEEP)
    assert {label: item.ratios for label, item in profiles.items()} == {
        "bb": (1.01, 1), "a": (1, 2), "gossip": (2.5, INF), "last": (INF, INF),
    }  # fmt: skip
    assert [item.score for item in profiles.values()] == pytest.approx([5.99 / 6, 5 / 6, 1.5 / 6, 0])
    assert format_profile_table(SWEEP).splitlines()[2:5] == [
        "| bb | 2 | 2 | 2 | 2 | 2 | 1.00 |",
        "| a | 2 | 1 | 1 | 2 | 2 | 0.83 |",
        "| gossip | 1 | 0 | 0 | 0 | 1 | ≥ 0.25 |",
    ]


def test_time_table_marks_ties_and_shows_both_scores():
    assert format_time_table(GRID).splitlines()[2:] == [
        "| a | **10** | 40 |",
        "| bb | **10.1** | **20** |",
        "| gossip | 25 (own: > 100) |  |",
        "| last |  | > 100 |",
    ]


def test_atlas_tables_name_ties_and_separate_the_tasks():
    cells = {("near", "one"): GRID["near"], ("near", "two"): make_summary(last=INF), ("far", "one"): GRID["far"]}
    configs = tuple(({"network": network, "task": task}, summary) for (network, task), summary in cells.items())
    atlas = Publication("x.yaml", "sim", 35, 0, "", {}, SweepSummary("x", configs))
    assert [row[2:-2].split(" | ") for row in format_leaders(atlas).splitlines()[2:]] == [
        ["near", "one", "a", "10 s (9.8 to 10.2)", "", "bb"],
        ["near", "two", "none reaches the target", "", "", ""],
        ["far", "one", "bb", "20 s (19.6 to 20.4)", "", "none"],
    ]
    headers = [line for line in format_times_by_task(atlas).splitlines() if line.startswith(("#", "| Algorithm"))]
    assert headers == [
        "### `one`, seconds to 80%", "| Algorithm | near | far |", "### `two`, seconds to 80%", "| Algorithm | near |",
    ]  # fmt: skip


def test_verdict_covers_the_grid_but_not_the_confirmation():
    claim = Claim(claim="", source="", experiment="", algorithm="bb", faster_than={"a": [2.0, 2.0]})
    row = format_grid(claim, GRID, {"again": GRID["far"]}).splitlines()[2]
    _, claimed, near, far, verdict, again = row[2:-2].split(" | ")
    assert (claimed, near[:5], far[:7], again) == ("2x", "0.99x", "**2.00x", far)
    assert verdict == "partly reproduced (faster in 1 of 2 configurations, and by the claimed factor in 1)"
    claim = claim.model_copy(update={"faster_than": {"gossip": [2.0, 2.0]}})
    assert format_grid(claim, GRID).splitlines()[2][2:-2].split(" | ")[3:] == ["", "reproduced"]
    assert combine_verdicts(["partly reproduced"]) == "partly reproduced"
    assert combine_verdicts(["reproduced"] * 2) == "reproduced"
    assert combine_verdicts(["not reproduced"] * 2) == "not reproduced"


@pytest.mark.parametrize(
    ("selection", "message"),
    [
        ("5 Mbit/s", 'use AXIS=VALUE, such as "bandwidth=1 Mbit/s"'),
        ("bandwith=5 Mbit/s", 'did you mean "bandwidth"'),
        ("bandwidth=7 Mbit/s", "is not a value of bandwidth"),
    ],
)
def test_rejects_invalid_selection(selection, message, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    with pytest.raises(UserError, match=message):
        read_experiment(tmp_path / "x.yaml", only=[selection])


def hash_text(directory, text):
    directory.mkdir(exist_ok=True)
    (directory / "idea.py").write_text("from algorithms.fedavg import FedAvg\n\nclass Idea(FedAvg): ...\n")
    (directory / "x.yaml").write_text(text.replace("fedavg]", "./idea.py]"))
    return hash_experiment(read_experiment(directory / "x.yaml"), directory)


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("target: 99%", "target: 99%, sustain: 1", True),
        ("step: 20 ms", "step: 0.02 s", True),
        ("[ssgd,", "[{ssgd: {tuned: true}},", True),
        ("target: 99%", "target: 98%", False),
        ("engine: sim", "engine: sim\nseeds: 1..2", False),
        ("trials: 1", "trials: 2", False),
        ("trials: 1", "trials: 1, validation: 20%", False),
    ],
)
def test_digest_follows_the_runs_wherever_the_file_is(old, new, is_same, tmp_path):
    edited = hash_text(tmp_path / "elsewhere", EXPERIMENT.replace(old, new))
    assert (edited == hash_text(tmp_path / "here", EXPERIMENT)) == is_same


def test_digest_follows_a_changed_default(tmp_path, monkeypatch):
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("evaluate_every: 0.5 s, ", ""))
    before = hash_experiment(read_experiment(tmp_path / "x.yaml"), tmp_path)
    monkeypatch.setattr("testbed.spec.sections.horizon.DEFAULT_EVALUATIONS", 10)
    assert hash_experiment(read_experiment(tmp_path / "x.yaml"), tmp_path) != before


@pytest.mark.exhaustive
def test_summary_round_trips_and_detects_changes(tmp_path):
    file = tmp_path / "x.yaml"
    file.write_text(EXPERIMENT)
    result = run_cli(tmp_path, "run", "x.yaml", *(word for item in ONLY for word in ("--only", item)))
    assert result.returncode == 0, result.stderr
    directories = sorted(path.name for path in (tmp_path / "results/x").glob("*=*"))
    assert directories == ["bandwidth=1-Mbit-s,batch_size=8", "bandwidth=5-Mbit-s,batch_size=8"]
    write_publication(tmp_path / "x.json", publish(tmp_path, "x.yaml", tmp_path / "results", only=ONLY))
    stored = read_publication(tmp_path / "x.json")
    assert (stored.num_runs, stored.num_trials) == (4, 4)
    assert [result.time.value for _, summary in stored.sweep.configs for result in summary.algorithms] == [INF] * 4
    assert stored.selections["x/bandwidth=1-Mbit-s,batch_size=8"]["ssgd"].settings == {"lr": 0.1, "sgd_momentum": 0}

    file.write_text(f"# A comment.\n{EXPERIMENT}")
    assert list_changes(stored, tmp_path) == []
    file.write_text(EXPERIMENT.replace("step: 20 ms", "step: 30 ms"))
    assert list_changes(stored, tmp_path) == ["the settings of x.yaml have changed"]

    file.write_text(EXPERIMENT.replace(", 10 Mbit/s]", "]").replace("[8, 16]", "[8]"))
    claim = "{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}"
    (tmp_path / "c.yaml").write_text(f"claims: [{claim}]")
    assert run_cli(tmp_path, "claims", "c.yaml").stdout.startswith("A: fedavg not reproduced\n")
    assert "| SSGD vs | Claimed | 1 Mbit/s, 8 | 5 Mbit/s, 8 | Verdict |" in (tmp_path / "results/c.md").read_text()


@pytest.mark.exhaustive
def test_summary_keeps_further_targets(tmp_path):
    settings = ["horizon.time=4 s", "horizon.evaluate_every=0.1 s"]
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    options = [*(f"--only={item}" for item in ONLY[1:]), *(f"--set={item}" for item in settings)]
    assert run_cli(tmp_path, "run", "x.yaml", *options).returncode == 0
    summary = publish(tmp_path, "x.yaml", tmp_path / "results", only=ONLY[1:], settings=settings, targets=[0.5, 0.6])
    write_publication(tmp_path / "x.json", summary)
    others = read_publication(tmp_path / "x.json").other_targets
    assert list(others) == [0.5, 0.6]
    for target, sweep in others.items():
        ((_, stored),) = sweep.configs
        for row in stored.algorithms:
            metrics = pd.read_parquet(
                tmp_path / "results" / stored.experiment / row.algorithm / "seed=1/metrics.parquet"
            )
            assert row.time.value == pytest.approx(metrics["time"][metrics["accuracy"] >= target].min())


@pytest.mark.parametrize("part", ["PATCH", "FRAGMENT"])
def test_changed_kernel_outdates_only_emulated_summaries(part, tmp_path, monkeypatch):
    default = read_publication(PROJECT / "results/published/default.json")
    emulated = replace(default, kernel=recipe.compute_guest_digest())
    simulated = read_publication(PROJECT / "results/published/scores.json")
    before = [list_changes(summary, PROJECT) for summary in (emulated, simulated)]
    edited = tmp_path / "edited"
    edited.write_text(getattr(recipe, part).read_text() + "one more line\n")
    monkeypatch.setattr(recipe, part, edited)
    (change,) = set(list_changes(emulated, PROJECT)) - set(before[0])
    assert "guest kernel" in change
    assert list_changes(simulated, PROJECT) == before[1]


def test_both_scores_are_matched_by_configuration():
    held = Publication("x.yaml", "sim", 35, 0, "", {}, SWEEP)
    configs = (({"network": "far"}, make_summary(a=INF)), ({"network": "near"}, make_summary(a=7.0)))
    averaged = replace(held, sweep=SweepSummary("y", configs), settings=("horizon.score=average",), only=("a",))
    assert format_both_scores(held, averaged).splitlines()[-1] == "| *a, averaged model* | 7 | > 100 |"
    assert averaged.command == "testbed run x.yaml --set horizon.score=average --only a"


@pytest.mark.exhaustive
def test_pages_match_their_summaries():
    """A summary may be out of date, as long as its tables say so."""
    command = [sys.executable, PROJECT / "docs" / "generate_results.py", "check"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (result.stderr, "regenerate" in result.stdout) == ("", False), result.stdout
    assert not [page for page in PAGES if "**Not measured:**" in page.read_text()]


def test_warning_fields_of_a_stored_summary_become_caveats(tmp_path):
    old = replace(
        make_summary(a=10.0), sim_caveat="Not calibrated", delivery_warning="No model", payload_warnings=("Sizes",),
        degraded=("a seed 1: slow",), scale_errors={"a": ScaleEstimate(unknown="no time")},
    )  # fmt: skip
    path, publication = tmp_path / "x.json", Publication("x.yaml", "sim", 5, 0, "", {}, SweepSummary("x", (({}, old),)))
    for _ in ("without caveats", "with caveats"):
        write_publication(path, publication)
        publication = read_publication(path)
        assert [(caveat.severity, str(caveat)) for caveat in publication.sweep.caveats] == [
            ("error", "No model"),
            ("warning", "Simulated times. Not calibrated"),
            ("warning", "Degraded: a seed 1: slow"),
            ("warning", "The scaling error is unknown for a: no time"),
            ("warning", "Sizes"),
        ]
        assert [row.algorithm for row in publication.sweep.configs[0][1].leaders] == ["a"]
