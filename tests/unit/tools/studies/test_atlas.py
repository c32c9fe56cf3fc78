"""Tests for finalist selection, the atlas page and `testbed atlas --add`."""

import re
import shutil
from pathlib import Path

import pandas as pd
import pytest

import testbed
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.runner.experiment import ExecutionOptions, plan_experiment
from testbed.runner.loading import read_experiment
from testbed.runner.tuner.tuning import apply_tuning
from testbed.spec.metric import ACCURACY
from testbed.tools.studies.leaderboard import NOT_REACHED, compute_ranks, describe_rank
from tests.support.cli import SKIP_REPORT, run_cli, run_without_report

pytestmark = pytest.mark.exhaustive

SUITE = """
network: {preset: star, workers: 3, links: {bandwidth: 50 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 1 MB, scale: 1/20}
compute: {step: 100 ms}
matrix:
  network:
    thin links: {network.links.bandwidth: 2 Mbit/s}
    thick links: {network.links.bandwidth: 500 Mbit/s}
  training:
    short: {horizon.target: 70%}
algorithms: [ssgd, {fedavg: {local_steps: 20}}, allreduce]
tune: {lr: [0.05, 0.3], seeds: [1001], finalists: 2}
seeds: 1..4
horizon: {time: 60 s, evaluate_every: 0.5 s, target: 80%, until_target: true}
engine: sim
"""


@pytest.fixture(scope="module")
def suite(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Directory with a small, completed suite."""
    folder = tmp_path_factory.mktemp("atlas")
    (folder / "small.yaml").write_text(SUITE)
    dry_run = run_cli(folder, "run", "small.yaml", "--dry-run")
    assert "\n28 runs, about" in dry_run.stdout  # 2 networks x (2 rates x 3 algorithms + 4 seeds x 2 finalists)
    result = run_cli(folder, "run", "small.yaml")
    assert result.returncode == 0, result.stderr
    shutil.copy(folder / "results/small/sweep.csv", folder / "small.csv")
    return folder


def test_only_finalists_advance(suite: Path) -> None:
    sweep = apply_tuning(read_experiment(suite / "small.yaml"), suite / "results")
    thin, thick = ({choice.label for choice in part.experiment.algorithms} for part in sweep.configs)
    # A 1 MB model takes 4 s on the slow links. In SSGD, three transfers share the server's link at each step, whereas
    # ring all-reduce uses separate links.
    assert thin == {"fedavg", "allreduce"}
    assert len(thick) == 2
    table = pd.read_csv(suite / "small.csv")
    assert list(table.groupby("network").size()) == [2, 2]
    assert "all runs of small are already done" in run_without_report(suite, "small.yaml").stdout
    assert not plan_experiment(read_experiment(suite / "small.yaml"), suite / "results", ExecutionOptions()).specs
    output = " ".join(run_cli(suite, "check", "small.yaml").stdout.split())
    assert "16 runs of ssgd, fedavg, allreduce over 4 seeds" in output and "12 learning rate trials, which" in output


def test_figures_describe_tuning(suite: Path) -> None:
    loaded = testbed.load(suite / "results/small")
    single = testbed.load(loaded.folder / "network=thin-links,training=short")
    for figure in (loaded.figure, single.figure):
        assert "learning rates tuned on a held-out 10% of the training data" in figure.setup


def test_page_lists_winners_with_explanation(suite: Path) -> None:
    (suite / "small.limits.md").write_text("* Only digits were tried.\n")
    result = run_cli(suite, "atlas", "small.yaml")
    assert (result.returncode, result.stdout) == (0, "atlas.md\n")
    page = (suite / "atlas.md").read_text()
    fastest = pd.read_csv(suite / "small.csv").sort_values("time").groupby("network").first()
    highest = (fastest["lr"] == 0.3).sum()
    assert "rates of 0.05 and 0.3 in each configuration. The 2 fastest then ran" in " ".join(page.split())
    assert highest and f"In {highest} of the 2 configurations, the best learning rate was 0.3" in " ".join(page.split())
    row = next(line for line in page.split("## Thin links")[1].splitlines() if line.startswith("| short"))
    first, time, runner_up, explanation = (cell.strip() for cell in row.split("|")[2:6])
    times = pd.read_csv(suite / "small.csv").query("network == 'thin links'").set_index("algorithm")["time"]
    assert (first, time.partition(" (")[0]) == ("FedAvg", f"{times['fedavg']:.3g} s")
    assert runner_up == f"AllReduce {times['allreduce'] / times['fedavg']:.2g}x"
    throughput, samples = (float(factor) for factor in re.findall(r"([\d.]+)x", explanation))
    assert explanation.startswith("AllReduce: ")
    assert samples / throughput == pytest.approx(times["allreduce"] / times["fedavg"], rel=0.1)  # two digits each
    choices = [[cell.strip() for cell in line.split("|")[1:3]] for line in page.splitlines() if line.count("|") == 3]
    links = "3 workers, star, with a bandwidth of 2 Mbit/s and a round-trip time to the server of 20 ms"
    assert ["thin links", links] in choices
    assert "safest" not in page.lower() and "* Only digits were tried." in page.partition("## Limitations")[2]
    assert "* **short:** softmax on digits (iid), with a batch size of 16, to 70%" in page
    assert (suite / "atlas" / "winners.png").read_bytes().startswith(b"\x89PNG")
    assert "](atlas/profile.png)" in page and (suite / "atlas" / "profile.png").read_bytes().startswith(b"\x89PNG")


def test_supports_single_numeric_axis_without_tuning(suite: Path) -> None:
    matrix, rest = SUITE.partition("matrix:")[0], SUITE.partition("algorithms:")[2]
    rest = rest.replace("tune: {lr: [0.05, 0.3], seeds: [1001], finalists: 2}\n", "").replace("1..4", "[1]")
    (suite / "plain.yaml").write_text(f"{matrix}matrix: {{workload.batch_size: [8, 32]}}\nalgorithms:{rest}")
    assert run_cli(suite, "run", "plain.yaml").returncode == 0
    result = run_cli(suite, "atlas", "plain.yaml", "--output", "plain.md")
    assert result.returncode == 0, result.stderr
    lines = (suite / "plain.md").read_text().splitlines()
    assert "3 algorithms ran on a simulated network with 1 seed in each configuration. " in " ".join(lines)
    table = [[cell.strip() for cell in line.split("|")[1:3]] for line in lines if line.startswith("|")]
    assert [row[0] for row in table if "--" not in row[0]] == ["Batch_size", "8", "32"]
    shutil.copy(suite / "results/plain/sweep.csv", suite / "plain.csv")
    (suite / "ssgd.py").write_text("raise ValueError")  # the built-in name takes precedence
    result = run_cli(suite, "atlas", "plain.yaml", "--add", "ssgd", **{SKIP_REPORT: "1"})
    assert result.returncode == 0, result.stderr
    assert [line.partition(":")[0] for line in result.stdout.splitlines()[-2:]] == ["8", "32"]
    assert "ssgd" not in result.stdout.splitlines()[-1]  # not compared with itself


SSGD = Estimate(20.0, 19.0, 21.0)


@pytest.mark.parametrize(
    ("time", "expected"),
    [
        (Estimate(10.0, 9.0, 11.0), "1st, 2x ahead of ssgd (10 s vs 20 s)"),
        (
            Estimate(18.5, 18.0, 18.8),
            "no significant difference from ssgd (18.5 s vs 20 s)",
        ),  # evaluations are 2 s apart
        (Estimate(30.0, 29.0, 31.0), "2nd, 1.5x behind ssgd (30 s vs 20 s)"),
        (Estimate(50.0, 49.0, 51.0), "behind all ranked algorithms, 2.5x behind ssgd (50 s vs 20 s)"),
        (None, "misses the target; ssgd takes 20 s"),  # its runs have failed
    ],
)
def test_rank_follows_time_to_target(time: Estimate | None, expected: str) -> None:
    times = {"ssgd": SSGD, "fedavg": Estimate(40.0, 39.0, 41.0), "mine": Estimate(1.0, 1.0, 1.0)}  # "mine" is outdated
    slow, fast = {"bandwidth": "5 Mbit/s"}, {"bandwidth": "50 Mbit/s"}
    finished = make_summary("mine", SSGD), make_summary("mine", time) if time else None
    parts = tuple((values, summary) for values, summary in zip((fast, slow), finished, strict=True) if summary)
    baseline = {tuple(fast.items()): {"ssgd": SSGD}, tuple(slow.items()): times}
    assert describe_rank(compute_ranks(SweepSummary("x", parts), baseline)[1]) == expected


def test_short_horizon_is_not_reported_as_slower() -> None:
    """The run ends at 15 s, 5 s before SSGD reaches the target."""
    swept = SweepSummary("x", (({"bandwidth": "5 Mbit/s"}, make_summary("mine", NOT_REACHED, limit=15.0)),))
    (rank,) = compute_ranks(swept, {(("bandwidth", "5 Mbit/s"),): {"ssgd": SSGD}})
    assert describe_rank(rank) == "ends after 15 s; ssgd takes 20 s"


def make_summary(label: str, time: Estimate, limit: float = 60.0) -> Summary:
    """Return a summary of a single algorithm that is evaluated every 2 s."""
    row = AlgorithmSummary(label, 3, 3, time, {}, None, None, None, None, None, None, None, None, limit=limit)
    return Summary("x", ACCURACY, 0.8, 60.0, 2.0, label, (row,), (), (), 3)


def test_add_ranks_custom_algorithm(suite: Path) -> None:
    """The custom algorithm is a copy of SSGD."""
    shutil.copy(Path("algorithms/ssgd.py"), suite / "my_idea.py")
    result = run_cli(suite, "atlas", "small.yaml", "--add", "my_idea")
    assert result.returncode == 0, result.stderr
    thin, thick = result.stdout.splitlines()[-2:]
    assert thin.startswith("thin links, short: behind all ranked algorithms, ")
    assert " behind fedavg (" in thin
    assert thick.startswith("thick links, short: ")


def test_only_limits_the_page_and_the_ranking(suite: Path) -> None:
    only = ("--only", "network=thick links")
    result = run_cli(suite, "atlas", "small.yaml", "--output", "thick.md", *only)
    assert result.returncode == 0, result.stderr
    page = (suite / "thick.md").read_text()
    assert "testbed run small.yaml --only 'network=thick links'" in page and "### Thin links" not in page
    result = run_cli(suite, "atlas", "small.yaml", "--add", "asgd", *only, **{SKIP_REPORT: "1"})
    assert result.returncode == 0, result.stderr
    assert result.stdout.splitlines()[-1].startswith("thick links, short: ")
    assert [path.name for path in (suite / "results/small-asgd").glob("network=*")] == [
        "network=thick-links,training=short"
    ]


def test_builtin_atlas_defaults_to_the_configurations_with_stored_times(tmp_path: Path) -> None:
    assert pd.read_csv("experiments/atlas.csv").query("task == 'digits'")["network"].nunique() == 6
    result = run_cli(tmp_path, "atlas")
    assert result.returncode == 2 and "atlas.yaml --only task=digits" in " ".join(result.stderr.split())


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (("small.yaml", "--add", "nonsense"), '"nonsense" is not an algorithm'),
        (("other.yaml", "--add", "ssgd"), "other.csv does not exist; run other.yaml and copy its sweep.csv"),
        (("other.yaml",), "results/other does not exist; run it first: testbed run other.yaml"),
        (
            ("small.yaml", "--engine", "virtual"),
            "small-virtual does not exist, but results/small does: omit",
        ),
        (("small.yaml", "--add", ""), "--add is empty; expected an algorithm such as my_idea"),
        (("empty.yaml", "--add", "ssgd"), "empty.csv is not a valid CSV file; run empty.yaml and copy"),
        (("small.yaml", "--engine", "virtual", "--add", "ssgd"), "the engine in the experiment file; omit --engine"),
        (("alone.yaml",), "alone.yaml has no matrix; compare its algorithms with: testbed run alone.yaml"),
        (("larger.yaml", "--add", "ssgd"), "larger.csv has no results for thin links, long; run larger.yaml and copy"),
    ],
)
def test_rejects_invalid_arguments(suite: Path, args: tuple[str, ...], expected: str) -> None:
    shutil.copy(suite / "small.yaml", suite / "other.yaml")
    shutil.copy(suite / "small.yaml", suite / "empty.yaml")
    (suite / "empty.csv").touch()
    shutil.copy(suite / "small.csv", suite / "larger.csv")
    (suite / "alone.yaml").write_text(SUITE.partition("matrix:")[0] + "algorithms:" + SUITE.partition("algorithms:")[2])
    entry = "    short: {horizon.target: 70%}\n"
    (suite / "larger.yaml").write_text(SUITE.replace(entry, f"{entry}{entry.replace('short', 'long')}"))
    result = run_cli(suite, "atlas", *args)
    assert (result.returncode, result.stdout) == (2, "")
    assert expected in result.stderr
