"""An algorithm or a library is changed after a run: as a user sees it."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from testbed.record import load
from tests.support.cli import command

IDEA = '''"""Mine."""

from itertools import count

from steps import SCALE

from testbed.api import Algorithm, NoHyper, Node, weighted_mean


class Mine(Algorithm[NoHyper]):
    """SSGD with steps of another length."""

    roles = ("server",)

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count():
            await node.broadcast(node.workers, "model", model, version=version)
            pushed = await node.gather("gradient", node.workers, version=version)
            model -= SCALE * node.lr * weighted_mean([message.vector for message in pushed])
            node.snapshot(model, version + 1)

    async def worker(self, node: Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            gradient = await node.gradient(pulled.vector)
            await node.send(node.server, "gradient", gradient.vector, version=pulled.version)
'''
EXPERIMENT = """\
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 40 ms}
algorithms: [./mine.py, ssgd]
seeds: [1]
horizon: {time: 2 s, evaluate_every: 1 s, target: 60 %}
engine: sim
"""


@pytest.fixture(scope="module")
def first_seed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder in which both algorithms have run with seed 1."""
    folder = tmp_path_factory.mktemp("first")
    (folder / "mine.py").write_text(IDEA)
    (folder / "steps.py").write_text("SCALE = 0.1\n")
    (folder / "x.yaml").write_text(EXPERIMENT)
    done = command(folder, "run", "x.yaml")
    assert (done.returncode, done.stderr) == (0, "")
    return folder


@pytest.fixture
def here(first_seed: Path, tmp_path: Path) -> Path:
    return shutil.copytree(first_seed, tmp_path / "here")


def written(folder: Path, label: str) -> int:
    """When its first seed was."""
    return (folder / "results" / "x" / label / "seed=1" / "metrics.parquet").stat().st_mtime_ns


def change(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


def made_with_another_numpy(here: Path) -> None:
    """Change what the results of both algorithms know about their making."""
    for label in ("mine", "ssgd"):
        file = here / "results" / "x" / label / "seed=1" / "env.json"
        made_with = json.loads(file.read_text())
        made_with["code"]["numpy"] = "1.0"
        file.write_text(json.dumps(made_with))


def test_a_changed_algorithm_runs_again_and_nothing_else_does(here: Path) -> None:
    change(here / "mine.py", "SSGD with", "As SSGD, with")  # which is no other code
    assert command(here, "run", "x.yaml", "--dry-run").stderr == ""
    change(here / "steps.py", "0.1", "1.0")
    told = "mine: made by an earlier version of steps.py"
    assert told in command(here, "report", "x.yaml").stdout.splitlines()
    before = [written(here, label) for label in ("mine", "ssgd")]
    done = command(here, "run", "x.yaml")
    line = "results/x/mine/seed=1 was made by an earlier version of steps.py, and will run again\n"
    assert (done.returncode, done.stderr) == (0, line) and told not in done.stdout
    assert [written(here, label) == time for label, time in zip(("mine", "ssgd"), before, strict=True)] == [False, True]
    assert "every run of x is done already" in command(here, "run", "x.yaml").stdout


def test_learning_rates_are_tried_again_for_a_changed_algorithm(here: Path) -> None:
    change(here / "x.yaml", "seeds: [1]", "seeds: [1]\ntune: {lr: [0.05, 0.1]}\nname: tuned")
    assert command(here, "run", "x.yaml").returncode == 0
    change(here / "steps.py", "0.1", "1.0")
    for what in ("x.yaml", "results/tuned"):  # which need the rates, but no new trials
        done = command(here, "report", what)
        assert (done.returncode, done.stderr) == (0, "")
        assert "mine: made by an earlier version of steps.py" in done.stdout.splitlines()
    planned = command(here, "run", "x.yaml", "--dry-run").stdout
    assert [line.split()[-1] for line in planned.splitlines()[:-1]].count("1001") == 2
    assert planned.count("mine") == 3 and "ssgd" not in planned


def test_an_algorithm_that_always_diverges_is_no_finalist_until_it_is_corrected(here: Path) -> None:
    change(here / "x.yaml", "seeds: [1]", "seeds: [1]\ntune: {lr: [0.05, 0.1], finalists: 2}\nname: tuned")
    change(here / "steps.py", "0.1", "float('nan')")
    done = command(here, "run", "x.yaml")
    assert (done.returncode, done.stderr) == (0, "")
    assert load(here / "results" / "tuned").algorithms == ["ssgd"]
    assert command(here, "run", "x.yaml", "--dry-run").stdout.startswith("0 runs, ")
    change(here / "steps.py", "float('nan')", "0.1")
    assert command(here, "report", "x.yaml").returncode == 0  # which needs the rates, but no new trials
    assert command(here, "run", "x.yaml").returncode == 0
    assert load(here / "results" / "tuned").algorithms == ["mine", "ssgd"]


def test_what_a_new_seed_would_be_pooled_with_runs_again(here: Path) -> None:
    made_with_another_numpy(here)
    kept = command(here, "run", "x.yaml", "--dry-run")
    assert kept.stdout.startswith("0 runs, ")
    told = "results/x: 2 finished runs were made by other code than today's (numpy 1.0 -> "
    assert kept.stderr.startswith(told) and "), and will stay; " in kept.stderr
    change(here / "x.yaml", "[1]", "[1, 2]")
    done = command(here, "run", "x.yaml")
    assert done.returncode == 0 and done.stderr.startswith(told)
    assert done.stderr.endswith("), and will run again: no curve mixes the two\n")
    results = load(here / "results" / "x")
    assert len(results.done) == 4 and results.algorithms == ["mine", "ssgd"] and results.unlike == ()


def test_a_refusal_says_what_differs(here: Path) -> None:
    change(here / "x.yaml", "lr: 0.1", "lr: 0.05")
    for name in ("run", "report"):
        done = command(here, name, "x.yaml")
        assert done.returncode == 2 and "(2 in all); workload.lr: 0.1 -> 0.05; " in done.stderr


def test_a_check_says_what_is_in_the_way(here: Path) -> None:
    assert command(here, "check", "x.yaml").stderr == ""
    change(here / "x.yaml", "rate: 10 Mbit/s", "rate: 20 Mbit/s")
    done = command(here, "check", "x.yaml")
    assert done.returncode == 0 and "2 runs of mine, ssgd over 1 seed" in done.stdout  # the file itself is right
    assert "(2 in all); network.links.rate: 10 Mbit/s -> 20 Mbit/s; " in done.stderr


def test_what_other_code_has_made_runs_again_on_request(here: Path) -> None:
    made_with_another_numpy(here)
    done = command(here, "run", "x.yaml", "--again", "--dry-run")
    assert sorted(line.split()[-3] for line in done.stdout.splitlines()[:-1]) == ["mine", "ssgd"]
    assert done.stderr.endswith("), and will run again\n")


def test_another_target_needs_no_new_run(here: Path) -> None:
    change(here / "x.yaml", "60 %", "50 %")
    done = command(here, "run", "x.yaml")
    assert done.returncode == 0 and "every run of x is done already" in done.stdout
    for said in (done, command(here, "report", "results/x")):
        assert "x: time to 50 % test accuracy" in said.stdout
