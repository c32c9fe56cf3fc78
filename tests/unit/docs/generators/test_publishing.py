"""Tests that publish one small tuned sweep, and replay it."""

import json
import math
import os
import shutil
from dataclasses import replace
from unittest.mock import patch

import pandas as pd
import pytest

from docs import generate_results
from docs.generators.changes import list_setting_changes, read_sweep
from docs.generators.published import read_publication, write_publication
from docs.generators.publishing import publish
from docs.generators.replay import Replay, choose_headline, format_replay, replay
from testbed.errors import UserError
from testbed.record.run_dir import RunDir
from testbed.version import version
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

TUNE = "tune: {trials: 1, space: {ssgd: {lr: [0.3]}, fedavg: {lr: [0.2], clip: [0.5]}}}"
EXPERIMENT = f"""
network: {{preset: star, workers: 2, links: {{bandwidth: 10 Mbit/s, rtt: 20 ms}}}}
workload: {{data: digits, model: softmax, batch_size: 16, lr: 0.1}}
compute: {{step: 20 ms}}
matrix:
  network.links.bandwidth: [1 Mbit/s, 5 Mbit/s, 10 Mbit/s]
  workload.batch_size: [8, 16]
algorithms: [ssgd, fedavg]
{TUNE}
horizon: {{time: 1 s, evaluate_every: 0.1 s, target: 99%}}
engine: sim
"""
ONLY = ("bandwidth=5 Mbit/s", "bandwidth=1 Mbit/s", "batch_size=8")
SETTINGS = ("horizon.time=3 s",)
SLOW = "x/bandwidth=1-Mbit-s,batch_size=8"


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    """A directory with the experiment, its results and its summary."""
    root = tmp_path_factory.mktemp("published")
    (root / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(root, "run", "x.yaml", *(f"--only={item}" for item in ONLY), f"--set={SETTINGS[0]}")
    assert result.returncode == 0, result.stderr
    summary = publish(root, "x.yaml", root / "results", only=ONLY, settings=SETTINGS, targets=[0.5, 0.6])
    write_publication(root / "x.json", summary)
    return root


@pytest.fixture
def stored(root):
    return read_publication(root / "x.json")


@pytest.fixture
def run_script(monkeypatch, capsys):
    """A function that calls `generate_results.py`, and returns its exit code, output and error output."""
    monkeypatch.setenv("PATH", os.environ["PATH"])  # the script extends it

    def run(*arguments):
        monkeypatch.setattr("sys.argv", ["generate_results.py", *arguments])
        return generate_results.main(), *capsys.readouterr()

    return run


def test_summary_round_trips(root, stored):
    directories = sorted(path.name for path in (root / "results/x").glob("*=*"))
    assert directories == ["bandwidth=1-Mbit-s,batch_size=8", "bandwidth=5-Mbit-s,batch_size=8"]
    assert (stored.num_runs, stored.num_trials, stored.versions) == (4, 4, (version(),))
    assert [row.time.value for _, summary in stored.sweep.configs for row in summary.algorithms] == [math.inf] * 4
    assert stored.selections[SLOW]["ssgd"].settings == {"lr": 0.3, "sgd_momentum": 0}
    assert list_setting_changes(stored, read_sweep(stored, root), root) == []


def test_versions_are_those_of_the_runs(root, tmp_path):
    shutil.copytree(root, tmp_path, dirs_exist_ok=True)
    file = tmp_path / "results" / SLOW / "ssgd/seed=1/env.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"testbed": "0.1.5"}))
    summary = publish(tmp_path, "x.yaml", tmp_path / "results", only=ONLY, settings=SETTINGS)
    assert summary.versions == ("0.1.5", version())


def test_summary_keeps_further_targets(root, stored):
    assert list(stored.other_targets) == [0.5, 0.6]
    for target, sweep in stored.other_targets.items():
        for _, summary in sweep.configs:
            for row in summary.algorithms:
                run_dir = root / "results" / summary.experiment / row.algorithm / "seed=1"
                metrics = pd.read_parquet(run_dir / "metrics.parquet")
                assert row.time.value == pytest.approx(metrics["time"][metrics["accuracy"] >= target].min())


def test_claims_of_a_sweep_have_a_column_for_each_configuration(root):
    text = EXPERIMENT.replace(", 10 Mbit/s]", "]").replace("[8, 16]", "[8]").replace("time: 1 s", "time: 3 s")
    (root / "whole.yaml").write_text(f"name: x{text}")
    claim = "{claim: A, source: B, experiment: whole.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}"
    (root / "c.yaml").write_text(f"claims: [{claim}]")
    assert run_cli(root, "claims", "c.yaml").stdout.startswith("A: fedavg not reproduced\n")
    assert "| SSGD vs | Claimed | 1 Mbit/s, 8 | 5 Mbit/s, 8 | Verdict |" in (root / "results/c.md").read_text()


def test_replay_needs_only_the_summary_and_applies_its_tuned_settings(stored, tmp_path, monkeypatch, run_script):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    monkeypatch.setattr(generate_results, "ROOT", tmp_path)
    monkeypatch.setattr(generate_results, "load", lambda name: stored)
    code, out, _ = run_script("replay", "sweep")
    title = "x, bandwidth=1 Mbit/s, batch_size=8, seed 1"
    assert code == 0
    assert out.startswith(f"{title}: matches the summary of version {version()} in 2 runs.\n")
    assert out.count("seconds to 60%") == out.count("final score") == 2
    assert list(tmp_path.iterdir()) == [tmp_path / "x.yaml"]

    del stored.selections[SLOW]["fedavg"].settings["clip"]
    code, out, _ = run_script("replay", "sweep")
    assert code == 1
    assert out.startswith(f"{title}: differs from the summary of version {version()} in 1 of 2 runs.\n")
    assert {line.split()[0] for line in out.splitlines() if line.endswith("differs")} == {"fedavg"}


def test_replay_takes_the_rate_of_a_grid_and_follows_a_respelled_axis(stored, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace(TUNE, "tune: {lr: [0.01, 0.3]}"))
    result = replay(replace(stored, selections={}), tmp_path, ["bandwidth=5 Mbit/s", "ssgd"])
    assert result.title == "x, bandwidth=5 Mbit/s, batch_size=8, seed 1"
    assert {label for label, _ in result.published} == {"ssgd"}
    assert result.differing_runs == []
    assert result.remarks == ["the settings of x.yaml have changed"]

    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("[1 Mbit/s", "[1000 kbit/s"))
    respelled = replace(stored, only=("batch_size=8",))
    config, summary = choose_headline(respelled, read_sweep(respelled, tmp_path), tmp_path)
    assert (config.values["bandwidth"], summary.experiment) == ("1000 kbit/s", SLOW)
    with pytest.raises(UserError, match="no selected configuration was published"):
        replay(respelled, tmp_path, ["bandwidth=10 Mbit/s"])


def test_failed_run_is_reported_with_its_reason(stored, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)

    def fail(sweep, results, *_):
        run_dir = RunDir.for_run(results, sweep.runs[0])
        run_dir.path.mkdir(parents=True)
        run_dir.fail("ModuleNotFoundError: No module named 'mpi4py'")

    with patch("docs.generators.replay.run_experiment", fail), pytest.raises(UserError, match=r"ssgd failed.*mpi4py"):
        replay(stored, tmp_path)


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        (1.234568, 1.2345675001, True),
        (1.234568, 1.234571, False),
        (math.inf, math.inf, True),
        (math.inf, 100.0, False),
        (math.nan, math.nan, True),
        (0.5, math.nan, False),
        ("8cbe", "8cbe", True),
        ("8cbe", "0d19", False),
        (math.inf, None, False),
    ],
)
def test_values_may_differ_only_by_their_rounding(old, new, is_same):
    replayed = {} if new is None else {("a", "value"): new}
    text = format_replay(Replay("x", ["0.2.7"], {("a", "value"): old}, replayed, ["another kernel"]))
    assert text.startswith("x: matches" if is_same else "x: differs")
    assert ("Possible cause: another kernel." in text) != is_same


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "replay takes the name of one summary"),
        (("nonsense",), "there is no summary named nonsense"),
        (("learning",), "learning comes from a benchmark"),
        (("esync-cluster", "--seed", "1"), "published with seed 1; choose from esync (11, 12, 13)"),
        (("esync-cluster", "--only", "fedavg"), "--only: "),
    ],
)
def test_replay_refuses_what_the_summary_lacks(arguments, message, run_script):
    code, out, err = run_script("replay", *arguments)
    assert (code, out) == (2, "")
    assert message in err
