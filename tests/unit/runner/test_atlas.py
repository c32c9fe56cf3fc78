"""The best algorithms of trials go on; a page tells who is first where; another algorithm is placed among them."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.text import Text

import testbed
from testbed.analysis.measures.leaderboard import NEVER, standings
from testbed.analysis.measures.summary import AlgorithmSummary, Spread, Summary
from testbed.analysis.measures.sweep import Swept
from testbed.analysis.text.standing import standing_in_words
from testbed.runner.experiment import Options, plan
from testbed.runner.loading import read_experiment
from testbed.runner.tuning import tuned
from testbed.spec.metric import ACCURACY
from tests.support.cli import command

SUITE = """
network: {preset: star, workers: 3, links: {rate: 50 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1, payload: 1 MB, scale: 1/20}
compute: {step: 100 ms}
matrix:
  network:
    thin links: {network.links.rate: 2 Mbit/s}
    thick links: {network.links.rate: 500 Mbit/s}
  training:
    short: {horizon.target: 70 %}
algorithms: [ssgd, {fedavg: {local_steps: 20}}, allreduce]
tune: {lr: [0.05, 0.3], seeds: [1001], finalists: 2}
seeds: 1..4
horizon: {time: 60 s, evaluate_every: 0.5 s, target: 80 %, until_target: true}
engine: sim
"""


@pytest.fixture(scope="module")
def suite(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a small suite whose runs are done."""
    folder = tmp_path_factory.mktemp("atlas")
    (folder / "small.yaml").write_text(SUITE)
    before = command(folder, "run", "small.yaml", "--dry-run")
    assert "\n28 runs, about" in before.stdout  # trials of 2 rates by 3 algorithms, and 4 seeds of 2, on 2 networks
    done = command(folder, "run", "small.yaml")
    assert done.returncode == 0, done.stderr
    shutil.copy(folder / "results/small/sweep.csv", folder / "small.csv")
    return folder


def test_only_the_fastest_in_trials_go_on(suite: Path) -> None:
    sweep = tuned(read_experiment(suite / "small.yaml"), suite / "results")
    thin, thick = ({choice.label for choice in part.experiment.algorithms} for part in sweep.parts)
    # A model of 1 MB takes 4 s over thin links. Three of them share the server's link at each step of `ssgd`, while the
    # ring's pieces have links of their own.
    assert thin == {"fedavg", "allreduce"}
    assert len(thick) == 2
    table = pd.read_csv(suite / "small.csv")
    assert list(table.groupby("network").size()) == [2, 2]
    assert "every run of small is done already" in command(suite, "run", "small.yaml").stdout
    assert not plan(read_experiment(suite / "small.yaml"), suite / "results", Options()).specs  # so nothing is needed
    said = " ".join(command(suite, "check", "small.yaml").stdout.split())
    assert "16 runs of ssgd, fedavg, allreduce over 4 seeds" in said and "12 trials of learning rates, which" in said


def test_figures_say_how_learning_rates_were_found(suite: Path) -> None:
    loaded = testbed.load(suite / "results/small")
    one = testbed.load(loaded.folder / "network=thin-links,training=short")
    for figure in (loaded.figure, one.figure):
        words = " ".join(text.get_text() for text in figure.findobj(Text) if isinstance(text, Text))
        assert "learning rates tuned on 10 % of the training data, held out" in " ".join(words.split())


def test_the_page_names_who_is_first_and_why(suite: Path) -> None:
    (suite / "small.limits.md").write_text("* Only digits were tried.\n")
    done = command(suite, "atlas", "small.yaml")
    assert (done.returncode, done.stdout) == (0, "atlas.md\n")
    page = (suite / "atlas.md").read_text()
    fastest = pd.read_csv(suite / "small.csv").sort_values("time").groupby("network").first()
    highest = (fastest["lr"] == 0.3).sum()
    assert "rates of 0.05 and 0.3 in each combination. Then the 2 fastest ran" in " ".join(page.split())
    assert highest and f"In {highest} of 2, the fastest took 0.3" in " ".join(page.split())
    row = next(line for line in page.split("## Thin links")[1].splitlines() if line.startswith("| short"))
    first, time, behind, why = (cell.strip() for cell in row.split("|")[2:6])
    times = pd.read_csv(suite / "small.csv").query("network == 'thin links'").set_index("algorithm")["time"]
    assert (first, time.partition(" (")[0]) == ("fedavg", f"{times['fedavg']:.1f} s")
    assert behind == f"allreduce {times['allreduce'] / times['fedavg']:.2g}x"
    pace, samples = (float(factor) for factor in re.findall(r"([\d.]+)x", why))
    assert why.startswith("allreduce: ")
    assert samples / pace == pytest.approx(times["allreduce"] / times["fedavg"], rel=0.1)  # two digits each
    choices = [[cell.strip() for cell in line.split("|")[1:3]] for line in page.splitlines() if line.count("|") == 3]
    links = "3 workers, star, 2 Mbit/s, RTT to the server 20 ms"
    assert ["thin links", links] in choices
    assert "safest" not in page.lower() and "* Only digits were tried." in page.partition("## Limits")[2]
    assert "* **short:** digits (iid), softmax, batch 16, to 70 %" in page
    assert (suite / "atlas" / "winners.png").read_bytes().startswith(b"\x89PNG")


def test_a_suite_can_have_one_axis_with_numbers_and_no_trials(suite: Path) -> None:
    matrix, rest = SUITE.partition("matrix:")[0], SUITE.partition("algorithms:")[2]
    rest = rest.replace("tune: {lr: [0.05, 0.3], seeds: [1001], finalists: 2}\n", "").replace("1..4", "[1]")
    (suite / "plain.yaml").write_text(f"{matrix}matrix: {{workload.batch: [8, 32]}}\nalgorithms:{rest}")
    assert command(suite, "run", "plain.yaml").returncode == 0
    done = command(suite, "atlas", "plain.yaml", "--page", "plain.md")
    assert done.returncode == 0, done.stderr
    lines = (suite / "plain.md").read_text().splitlines()
    assert "3 algorithms ran on a simulated network with 1 seed in each combination. " in " ".join(lines)
    table = [[cell.strip() for cell in line.split("|")[1:3]] for line in lines if line.startswith("|")]
    assert [row[0] for row in table if "--" not in row[0]] == ["Batch", "8", "32"]
    shutil.copy(suite / "results/plain/sweep.csv", suite / "plain.csv")
    (suite / "ssgd.py").write_text("raise ValueError")  # the name means the project's algorithm, as in any file
    done = command(suite, "atlas", "plain.yaml", "--add", "ssgd")
    assert done.returncode == 0, done.stderr
    assert [line.partition(":")[0] for line in done.stdout.splitlines()[-2:]] == ["8", "32"]
    assert "ssgd" not in done.stdout.splitlines()[-1]  # which is not held against itself


SSGD = Spread(20.0, 19.0, 21.0)


@pytest.mark.parametrize(
    ("mine", "said"),
    [
        (Spread(10.0, 9.0, 11.0), "1st, 2x ahead of ssgd (10 s against 20 s)"),
        (Spread(18.5, 18.0, 18.8), "perhaps as fast as ssgd (18.5 s against 20 s)"),  # as evaluations are 2 s apart
        (Spread(30.0, 29.0, 31.0), "2nd, 1.5x behind ssgd (30 s against 20 s)"),
        (Spread(50.0, 49.0, 51.0), "behind all that are known, 2.5x behind ssgd (50 s against 20 s)"),
        (None, "does not arrive; ssgd takes 20 s"),  # its runs have failed
    ],
)
def test_the_place_of_an_algorithm_follows_from_its_time(mine: Spread | None, said: str) -> None:
    times = {"ssgd": SSGD, "fedavg": Spread(40.0, 39.0, 41.0), "mine": Spread(1.0, 1.0, 1.0)}  # as it was before
    here, there = {"rate": "5 Mbit/s"}, {"rate": "50 Mbit/s"}
    finished = summary_of("mine", SSGD), summary_of("mine", mine) if mine else None
    parts = tuple((values, one) for values, one in zip((there, here), finished, strict=True) if one)
    earlier = {tuple(there.items()): {"ssgd": SSGD}, tuple(here.items()): times}
    assert standing_in_words(standings(Swept("x", parts), earlier)[1]) == said


def test_an_algorithm_that_ended_sooner_than_its_rival_arrived_is_not_called_slower() -> None:
    """After 15 s, when ssgd had 5 more to go."""
    swept = Swept("x", (({"rate": "5 Mbit/s"}, summary_of("mine", NEVER, limit=15.0)),))
    (found,) = standings(swept, {(("rate", "5 Mbit/s"),): {"ssgd": SSGD}})
    assert standing_in_words(found) == "ends after 15 s; ssgd takes 20 s"


def summary_of(label: str, time: Spread, limit: float = 60.0) -> Summary:
    """A comparison without anybody else, whose models are evaluated every 2 s."""
    one = AlgorithmSummary(label, 3, 3, time, {}, None, None, None, None, None, None, None, None, limit=limit)
    return Summary("x", ACCURACY, 0.8, 60.0, 2.0, label, (one,), (), (), 3)


def test_another_algorithm_is_placed_among_them(suite: Path) -> None:
    """The same algorithm under another name is as fast as itself, to the last digit."""
    shutil.copy(Path("algorithms/ssgd.py"), suite / "my_idea.py")
    done = command(suite, "atlas", "small.yaml", "--add", "my_idea")
    assert done.returncode == 0, done.stderr
    thin, thick = done.stdout.splitlines()[-2:]
    assert thin.startswith("thin links, short: behind all that are known, ")
    assert " behind fedavg (" in thin
    assert thick.startswith("thick links, short: ")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("small.yaml", "--add", "nonsense"), '"nonsense" is not an algorithm'),
        (("other.yaml", "--add", "ssgd"), "other.csv does not exist; run other.yaml, and copy the sweep.csv"),
        (("other.yaml",), "results/other does not exist; run it first: testbed run other.yaml"),
        (
            ("small.yaml", "--engine", "virtual"),
            "small-virtual does not exist, but results/small does: leave",
        ),
        (("small.yaml", "--add", ""), "--add names no algorithm; write it like my_idea"),
        (("empty.yaml", "--add", "ssgd"), "empty.csv holds no table; run empty.yaml, and copy"),
        (("small.yaml", "--engine", "virtual", "--add", "ssgd"), "runs of the file's own engine; leave out --engine"),
        (("alone.yaml",), "alone.yaml has no matrix; compare its algorithms with: testbed run alone.yaml"),
        (("larger.yaml", "--add", "ssgd"), "larger.csv lacks thin links, long; run larger.yaml, and copy"),
    ],
)
def test_what_cannot_be_done_is_refused(suite: Path, words: tuple[str, ...], said: str) -> None:
    shutil.copy(suite / "small.yaml", suite / "other.yaml")
    shutil.copy(suite / "small.yaml", suite / "empty.yaml")
    (suite / "empty.csv").touch()
    shutil.copy(suite / "small.csv", suite / "larger.csv")
    (suite / "alone.yaml").write_text(SUITE.partition("matrix:")[0] + "algorithms:" + SUITE.partition("algorithms:")[2])
    more = "    short: {horizon.target: 70 %}\n"
    (suite / "larger.yaml").write_text(SUITE.replace(more, f"{more}{more.replace('short', 'long')}"))
    done = command(suite, "atlas", *words)
    assert (done.returncode, done.stdout) == (2, "")
    assert said in done.stderr
