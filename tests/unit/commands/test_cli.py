"""Tests for the output and exit codes of the main commands."""

import json
import os
from pathlib import Path
from typing import get_args

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.commands.options import Engine
from testbed.node.algorithm_loader import build_catalogue, list_algorithm_names
from testbed.record.run_dir import DirectoryLockedError, ResultsDirectoryError, RunDir, lock_experiment
from testbed.spec.engines import ENGINES
from testbed.spec.loader.expand import expand, with_engine
from testbed.spec.loader.experiment import Experiment
from testbed.spec.run import RunSpec
from tests.support.cli import UNTUNED, run_cli
from tests.support.cli_cases import EXPERIMENT
from tests.support.marks import needs_guest_platform
from tests.support.result_factory import write_demo_results
from tests.support.small_experiment import load_experiment


def test_check_summarises_valid_file(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "check", "x.yaml")
    (warning,) = result.stderr.splitlines()
    assert result.returncode == 0 and warning.startswith(UNTUNED.strip())
    assert "6 runs of ssgd, fedavg over 3 seeds, 2 workers" in " ".join(result.stdout.split())
    assert "on the virtual engine" in " ".join(result.stdout.split())


def test_engine_override_uses_separate_results(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "check", "x.yaml", "--engine", "sim")
    assert "on the sim engine" in " ".join(result.stdout.split())
    (tmp_path / "results" / "x" / "ssgd" / "seed=1").mkdir(parents=True)
    result = run_cli(tmp_path, "report", "x.yaml", "--engine", "sim")
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr == (
        "results/x-sim does not exist, but results/x does: omit --engine, "
        "or run it first: testbed run x.yaml --engine sim\n"
    )


def test_sim_engine_needs_no_kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[object] = []

    class SimEngine:
        def __init__(self, on_progress: object, *, jobs: int | None, timeout: float, pdb: bool) -> None:
            calls.extend([jobs, timeout])

        def run(self, work: list[tuple[RunSpec, RunDir]]) -> int:
            calls.extend(sorted({(run.engine, str(folder.path.parents[1])) for run, folder in work}))
            return len(work)

    monkeypatch.setattr("testbed.engines.registry.SimEngine", SimEngine)
    monkeypatch.setenv("TESTBED_KERNEL", "/nowhere/linux")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = CliRunner().invoke(app, ["run", "x.yaml", "--engine", "sim", "--jobs", "2", "--timeout", "60"])
    assert result.exit_code == 1  # the stub reports every run as failed
    assert calls == [2, 60.0, ("sim", "results/x-sim")]


def test_engine_suffix_is_added_only_for_overrides(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + "engine: sim\n")
    (tmp_path / "y.yaml").write_text(EXPERIMENT)
    experiments = [load_experiment(tmp_path / name, build_catalogue()) for name in ("x.yaml", "y.yaml")]
    names = [[with_engine(entry, engine).name for engine in (None, "sim", "virtual")] for entry in experiments]
    assert names == [["x", "x", "x-virtual"], ["y", "y-sim", "y"]]
    run = expand(with_engine(experiments[1], "sim"))[0]
    assert (run.experiment, run.engine) == ("y-sim", "sim")


@pytest.mark.exhaustive
def test_algorithms_lists_summaries_and_details(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "algorithms")
    assert (result.returncode, result.stderr) == (0, "")
    details = run_cli(tmp_path, "algorithms", "FedAvg").stdout
    assert "local_steps = 10" in details and "E: local steps per" in details and "local_steps" not in result.stdout
    assert "algorithm 1." not in result.stdout
    assert "algorithm 1." in run_cli(tmp_path, "algorithms", "fedavg").stdout
    names = [entry["name"] for entry in json.loads(run_cli(tmp_path, "algorithms", "--json").stdout)]
    assert names == list_algorithm_names()


@pytest.mark.exhaustive
def test_new_algorithm_is_usable_immediately(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "new", "algorithm", "idea")
    assert (result.returncode, result.stderr) == (0, "")
    assert "algorithms: [./idea.py]" in result.stdout
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("[ssgd,", "[./idea.py,"))
    assert "6 runs of idea, fedavg" in " ".join(run_cli(tmp_path, "check", "x.yaml").stdout.split())
    assert "local_steps = 5" in run_cli(tmp_path, "algorithms", "ssgd", "./idea.py").stdout


@pytest.mark.parametrize(
    ("arguments", "environment", "message"),
    [
        (["run", "x.yaml"], {}, 'x.yaml:3: workload.model: "softmaxx" is not a model'),
        (["run", "none.yaml"], {}, "none.yaml: no such file; check the path."),
        (["run", "god.yaml"], {}, 'god.yaml: no such file; did you mean "good.yaml"?'),
        (["rnu", "x.yaml"], {}, "No such command"),
        (
            ["run", "good.yaml", "--engine", "simm"],
            {},
            '"simm" is not an engine; did you mean "sim"? Choices: hosts, live, sim, virtual.',
        ),
        (["algorithms", "fedavgg"], {}, '"fedavgg" is not an algorithm; did you mean "fedavg"?'),
        (["algorithms", "./none.py"], {}, "none.py; check the path"),
        (["new", "algorithm", "My"], {}, 'invalid algorithm name "My"; use'),
        (["new", "algorithm", "ssgd"], {}, "algorithms/ssgd.py already exists; choose another name"),
        (["new", "algorithm", "idea", "--directory", "good.yaml"], {}, "cannot write good.yaml: File exists"),
        (["report", "good.yaml"], {}, "does not exist; run it first"),
        pytest.param(
            ["run", "good.yaml"],
            {"TESTBED_KERNEL": "/nowhere/linux"},
            "TESTBED_KERNEL: /nowhere/linux",
            marks=needs_guest_platform,
        ),
    ],
)
def test_invalid_input_exits_with_code_2(
    tmp_path: Path, arguments: list[str], environment: dict[str, str], message: str
) -> None:
    (tmp_path / "good.yaml").write_text(EXPERIMENT)
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("softmax", "softmaxx"))
    before = sorted(tmp_path.iterdir())
    result = run_cli(tmp_path, *arguments, **environment)
    assert result.returncode == 2
    assert message in result.stderr
    assert "Traceback" not in result.stderr
    assert sorted(tmp_path.iterdir()) == before


def test_rejects_unwritable_results_directory(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with (
        pytest.raises(ResultsDirectoryError, match="Not a directory; use another --results directory"),
        lock_experiment(tmp_path / "file" / "x"),
    ):
        pass


def test_experiment_lock_is_exclusive(tmp_path: Path) -> None:
    second = lock_experiment(tmp_path / "x")
    with lock_experiment(tmp_path / "x"), pytest.raises(DirectoryLockedError, match="in use by another command"):
        second.__enter__()
    with lock_experiment(tmp_path / "x"):
        pass  # the lock was released


@pytest.mark.slow
def test_accepts_large_models_that_fit_in_memory(tmp_path: Path) -> None:
    """20 workers and a server with 44.7 MB each."""
    heavy = EXPERIMENT.replace("workers: 2", "workers: 20").replace("softmax", "resnet18")
    (tmp_path / "x.yaml").write_text(heavy)
    result = run_cli(tmp_path, "check", "x.yaml")
    assert result.returncode == 0 or "GB is available" in result.stderr  # on a small machine
    assert run_cli(tmp_path, "check", "x.yaml", "--engine", "sim").returncode == 0


def test_report_rejects_missing_results(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "report", "results/mine")
    assert (result.returncode, result.stdout) == (2, "")
    assert "no results in results/mine; run the experiment first" in result.stderr


def test_report_does_not_choose_between_engines(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    for engine in ("sim", "live"):
        (tmp_path / "results" / f"x-{engine}" / "ssgd" / "seed=1").mkdir(parents=True)
    result = run_cli(tmp_path, "report", "x.yaml")
    prefix = "results/x does not exist, but results/x-sim does: use --engine sim"
    assert (result.returncode, result.stderr) == (2, f"{prefix}, or run it first: testbed run x.yaml\n")
    (tmp_path / "results" / "x" / "trials" / "lr=0.1" / "ssgd" / "seed=1001").mkdir(parents=True)
    stderr = run_cli(tmp_path, "report", "x.yaml").stderr
    prefix = prefix.replace("exist", "contain any runs")
    assert stderr == f"{prefix}, or run it first: testbed run x.yaml\n"


@pytest.mark.exhaustive
def test_report_rejects_unwritable_output(tmp_path: Path) -> None:
    write_demo_results(tmp_path / "results")
    (tmp_path / "results" / "demo" / "report.html").mkdir()
    result = run_cli(tmp_path, "report", "results/demo")
    assert result.returncode == 2
    assert "report.html cannot be written: Is a directory; " in result.stderr and "Traceback" not in result.stderr


def test_trace_does_not_overwrite_other_files(tmp_path: Path) -> None:
    write_demo_results(tmp_path / "results")
    (tmp_path / "mine.txt").write_text("years of work")
    result = run_cli(tmp_path, "trace", "results/demo", "--output", "mine.txt")
    assert result.returncode == 2 and "mine.txt exists and is not a timeline" in result.stderr
    assert (tmp_path / "mine.txt").read_text() == "years of work"
    assert [run_cli(tmp_path, "trace", "results/demo").returncode for _ in range(2)] == [0, 0]


@pytest.mark.exhaustive
@pytest.mark.skipif(os.getuid() != 0, reason="chown requires root")
def test_sudo_results_are_owned_by_caller(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("1..3", "1"))
    os.chown(tmp_path, 1234, 1235)
    cache = Path.home() / ".cache"
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", "sim", SUDO_UID="1234", SUDO_GID="1235")
    assert result.returncode == 0, result.stderr
    assert (tmp_path / "results" / "x-sim" / "report.html").exists()
    paths = [tmp_path / "results", *(tmp_path / "results").rglob("*")]
    assert {(path.stat().st_uid, path.stat().st_gid) for path in paths} == {(1234, 1235)}
    # the cache is not in the caller's directory
    assert all(path.stat().st_uid == os.getuid() for path in cache.glob("wan-testbed/*"))


def test_engine_names_match_in_cli_spec_and_registry() -> None:
    assert list(Engine) == list(ENGINES) == list(get_args(Experiment.model_fields["engine"].annotation))
