"""The command's edge: exit code 2, one message, nothing written."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from types import ModuleType
from typing import get_args

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.commands.options import Engine
from testbed.engines.examined import ABOUT
from testbed.node.algorithm_loader import algorithm_names, catalogue
from testbed.record.run_dir import InUse, NoResultsFolder, RunFolder, experiment_lock
from testbed.spec.expand import expand, with_engine
from testbed.spec.experiment import Experiment, load_experiment
from testbed.spec.run import RunSpec
from tests.support.cli import command
from tests.support.result_factory import three_against_three

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, {fedavg: {local_steps: 5}}]
seeds: 1..3
horizon: {time: 10 s, evaluate_every: 1 s, target: 90 %}
"""


def test_a_good_file_is_summed_up(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    done = command(tmp_path, "check", "x.yaml")
    assert (done.returncode, done.stderr) == (0, "")
    assert "6 runs of ssgd, fedavg over 3 seeds, 2 workers" in " ".join(done.stdout.split())
    assert "on the virtual engine" in " ".join(done.stdout.split())


def test_another_engine_has_results_of_its_own(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    done = command(tmp_path, "check", "x.yaml", "--engine", "sim")
    assert "on the sim engine" in " ".join(done.stdout.split())
    (tmp_path / "results" / "x" / "ssgd" / "seed=1").mkdir(parents=True)
    done = command(tmp_path, "report", "x.yaml", "--engine", "sim")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr == (
        "results/x-sim does not exist, but results/x does: leave out --engine, "
        "or run it first: testbed run x.yaml --engine sim\n"
    )


def test_the_sim_engine_needs_no_kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[object] = []

    class SimEngine:
        def __init__(self, show: object, *, at_once: int | None, limit: float) -> None:
            asked.extend([at_once, limit])

        def run(self, work: list[tuple[RunSpec, RunFolder]]) -> int:
            asked.extend(sorted({(run.engine, str(folder.path.parents[1])) for run, folder in work}))
            return len(work)

    stand_in = ModuleType("testbed.engines.sim.engine")
    vars(stand_in)["SimEngine"] = SimEngine
    monkeypatch.setitem(sys.modules, stand_in.__name__, stand_in)
    monkeypatch.setenv("TESTBED_KERNEL", "/nowhere/linux")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    done = CliRunner().invoke(app, ["run", "x.yaml", "--engine", "sim", "--at-once", "2", "--limit", "60"])
    assert done.exit_code == 1  # as many runs failed as it says
    assert asked == [2, 60.0, ("sim", "results/x-sim")]


def test_the_engine_of_the_file_keeps_its_name(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + "engine: sim\n")
    (tmp_path / "y.yaml").write_text(EXPERIMENT)
    experiments = [load_experiment(tmp_path / name, catalogue()) for name in ("x.yaml", "y.yaml")]
    named = [[with_engine(one, engine).name for engine in (None, "sim", "virtual")] for one in experiments]
    assert named == [["x", "x", "x-virtual"], ["y", "y-sim", "y"]]
    run = expand(with_engine(experiments[1], "sim"))[0]
    assert (run.experiment, run.engine) == ("y-sim", "sim")


def test_algorithms_are_listed_and_shown(tmp_path: Path) -> None:
    done = command(tmp_path, "algorithms")
    assert (done.returncode, done.stderr) == (0, "")
    assert "local_steps = 10" in done.stdout and "E: local steps per round." in done.stdout
    assert "algorithm 1." not in done.stdout
    assert "algorithm 1." in command(tmp_path, "algorithms", "fedavg").stdout
    names = [one["name"] for one in json.loads(command(tmp_path, "algorithms", "--json").stdout)]
    assert names == algorithm_names()


def test_a_new_algorithm_can_be_compared_at_once(tmp_path: Path) -> None:
    done = command(tmp_path, "new", "algorithm", "idea")
    assert (done.returncode, done.stderr) == (0, "")
    assert "algorithms: [./idea.py]" in done.stdout
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("[ssgd,", "[./idea.py,"))
    assert "6 runs of idea, fedavg" in " ".join(command(tmp_path, "check", "x.yaml").stdout.split())
    assert "local_steps = 5" in command(tmp_path, "algorithms", "ssgd", "./idea.py").stdout


@pytest.mark.parametrize(
    ("arguments", "environment", "words"),
    [
        (["run", "x.yaml"], {}, 'x.yaml:3: workload.model: "softmaxx" is not a model'),
        (["run", "none.yaml"], {}, "none.yaml: there is no such file; check the path."),
        (["run", "god.yaml"], {}, 'god.yaml: there is no such file; did you mean "good.yaml"?'),
        (["rnu", "x.yaml"], {}, "No such command"),
        (
            ["run", "good.yaml", "--engine", "simm"],
            {},
            '"simm" is not an engine; did you mean "sim"? Known: live, sim, virtual.',
        ),
        (["algorithms", "fedavgg"], {}, '"fedavgg" is not an algorithm; did you mean "fedavg"?'),
        (["algorithms", "./none.py"], {}, "none.py; check the path"),
        (["new", "algorithm", "My"], {}, '"My" cannot name an algorithm; use'),
        (["new", "algorithm", "ssgd"], {}, "algorithms/ssgd.py exists already; take another name"),
        (["new", "algorithm", "idea", "--folder", "good.yaml"], {}, "good.yaml cannot be written: File exists"),
        (["report", "good.yaml"], {}, "does not exist; run it first"),
        (["run", "good.yaml"], {"TESTBED_KERNEL": "/nowhere/linux"}, "TESTBED_KERNEL names /nowhere/linux"),
    ],
)
def test_wrong_input_is_one_message_and_exit_code_2(
    tmp_path: Path, arguments: list[str], environment: dict[str, str], words: str
) -> None:
    (tmp_path / "good.yaml").write_text(EXPERIMENT)
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("softmax", "softmaxx"))
    before = sorted(tmp_path.iterdir())
    done = command(tmp_path, *arguments, **environment)
    assert done.returncode == 2
    assert words in done.stderr
    assert "Traceback" not in done.stderr
    assert sorted(tmp_path.iterdir()) == before


def test_results_that_cannot_be_written_are_refused(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with (
        pytest.raises(NoResultsFolder, match="Not a directory; use another --results folder"),
        experiment_lock(tmp_path / "file" / "x"),
    ):
        pass


def test_two_commands_cannot_run_one_experiment_at_once(tmp_path: Path) -> None:
    second = experiment_lock(tmp_path / "x")
    with experiment_lock(tmp_path / "x"), pytest.raises(InUse, match="in use by another command"):
        second.__enter__()
    with experiment_lock(tmp_path / "x"):
        pass  # free again


def test_models_that_no_guest_carries_are_refused(tmp_path: Path) -> None:
    """20 workers and a server with 44.7 MB each."""
    heavy = EXPERIMENT.replace("workers: 2", "workers: 20").replace("softmax", "resnet18")
    (tmp_path / "x.yaml").write_text(heavy)
    done = command(tmp_path, "check", "x.yaml")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith("21 nodes with resnet18 need 939 MB for their models, and a guest has 500 MB;")
    assert command(tmp_path, "check", "x.yaml", "--engine", "sim").returncode == 0


def test_a_report_of_results_that_are_not_there(tmp_path: Path) -> None:
    done = command(tmp_path, "report", "results/mine")
    assert (done.returncode, done.stdout) == (2, "")
    assert "there are no results in results/mine; run the experiment first" in done.stderr


def test_a_report_of_runs_that_another_engine_has_made(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "results" / "x-sim" / "ssgd" / "seed=1").mkdir(parents=True)
    done = command(tmp_path, "report", "x.yaml")
    found = "results/x does not exist, but results/x-sim does: use --engine sim"
    assert (done.returncode, done.stderr) == (2, f"{found}, or run it first: testbed run x.yaml\n")
    (tmp_path / "results" / "x" / "trials" / "lr=0.1" / "ssgd" / "seed=1001").mkdir(parents=True)
    there = command(tmp_path, "report", "x.yaml").stderr
    assert there == f"{found.replace('does not exist', 'holds no run')}, or run it first: testbed run x.yaml\n"


def test_a_report_that_cannot_be_written(tmp_path: Path) -> None:
    three_against_three(tmp_path / "results")
    (tmp_path / "results" / "demo" / "report.html").mkdir()
    done = command(tmp_path, "report", "results/demo")
    assert done.returncode == 2
    assert "report.html cannot be written: Is a directory; " in done.stderr and "Traceback" not in done.stderr


def test_a_timeline_takes_the_place_of_nothing_else(tmp_path: Path) -> None:
    three_against_three(tmp_path / "results")
    (tmp_path / "mine.txt").write_text("years of work")
    done = command(tmp_path, "trace", "results/demo", "--out", "mine.txt")
    assert done.returncode == 2 and "mine.txt exists and is not a timeline" in done.stderr
    assert (tmp_path / "mine.txt").read_text() == "years of work"
    assert [command(tmp_path, "trace", "results/demo").returncode for _ in range(2)] == [0, 0]


@pytest.mark.skipif(os.getuid() != 0, reason="only root can give files away")
def test_results_made_with_sudo_belong_to_the_caller(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("1..3", "1"))
    os.chown(tmp_path, 1234, 1235)
    cache = Path.home() / ".cache"
    done = command(tmp_path, "run", "x.yaml", "--engine", "sim", SUDO_UID="1234", SUDO_GID="1235")
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "results" / "x-sim" / "report.html").exists()
    found = [tmp_path / "results", *(tmp_path / "results").rglob("*")]
    assert {(path.stat().st_uid, path.stat().st_gid) for path in found} == {(1234, 1235)}
    assert all(path.stat().st_uid == os.getuid() for path in cache.glob("wan-testbed/*"))  # not in a folder of theirs


def test_the_option_the_file_and_the_doctor_know_the_same_engines() -> None:
    assert list(Engine) == list(ABOUT) == list(get_args(Experiment.model_fields["engine"].annotation))
