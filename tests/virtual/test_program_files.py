"""Each run of a program starts from the files as the user left them, and its writes go to its own results."""

import json
from contextlib import nullcontext

import pytest

from testbed.engines.programs.engine import ProgramEngine
from testbed.engines.scheduler import RunHandle
from testbed.engines.timeout import DEFAULT_TIMEOUT, ProgressTimeout
from testbed.record.run_dir import RunDir
from tests.support.cli import run_without_report
from tests.support.loading import read_single
from tests.support.opened_files import NETWORK, plan, write_files
from tests.support.resuming_program import read_steps, write_project

pytestmark = pytest.mark.usefixtures("kernel")


def run(root, *options, code=0):
    result = run_without_report(root, "x.yaml", *options)
    assert result.returncode == code, result.stderr
    return result.stdout + result.stderr


@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_runs_resume_only_from_the_users_checkpoint(tmp_path, jobs):
    write_project(tmp_path, f"seeds: 1..{jobs}\n")
    (tmp_path / "checkpoint.json").write_text('{"step": 10}')
    assert "files are in results/x/first/seed=1/files" in run(tmp_path, "--jobs", str(jobs))
    run_dirs = list(tmp_path.glob("results/x/*/seed=*"))
    assert len(run_dirs) == 2 * jobs
    for run_dir in run_dirs:
        assert read_steps(run_dir) == [11, 12, 13]
        assert json.loads((run_dir / "files/checkpoint.json").read_text())["step"] == 13
    assert (tmp_path / "checkpoint.json").read_text() == '{"step": 10}'
    assert not [file for file in tmp_path.glob("results/**/*") if file.is_file() and b"made-up" in file.read_bytes()]

    assert not plan(tmp_path, "virtual")
    (tmp_path / "checkpoint.json").write_text('{"step": 20}')
    assert len(plan(tmp_path, "virtual")) == 2 * jobs
    (tmp_path / "checkpoint.json").write_text('{"step": 10}')
    (tmp_path / "images/b.png").touch()
    assert len(plan(tmp_path, "virtual")) == 2 * jobs


@pytest.mark.slow
def test_checkpoint_that_appears_or_disappears_repeats_the_run(tmp_path):
    script = """test -e step && cat step; echo 1 > step; echo 'metric: {"accuracy": 0.5}'"""
    experiment = f"{NETWORK}programs: {{job: {{run: sh job.sh, on: [w1]}}}}\nhorizon: {{time: 5 s, target: 90%}}\n"
    write_files(tmp_path, {"job.sh": script, "x.yaml": experiment})
    for change in ((tmp_path / "step").touch, (tmp_path / "step").unlink):
        run(tmp_path)
        assert not plan(tmp_path, "virtual")
        change()
        assert len(plan(tmp_path, "virtual")) == 1


@pytest.mark.slow
def test_program_that_restarts_keeps_its_own_writes(tmp_path):
    write_project(tmp_path, "failures: {w1: {at: 0.25 s, duration: 1 s}}\n")
    run(tmp_path, "--only", "second")
    assert read_steps(tmp_path / "results/x/second/seed=1") == [1, 2, 3, 4, 5]


@pytest.mark.slow
def test_links_stay_inside_the_results_and_nothing_of_the_users_is_deleted(tmp_path):
    script = """rm -r old; mkdir old; echo 1 > old/step; ln -s "$PWD/old" latest; ln -s /etc/hosts hosts
echo 'metric: {"accuracy": 0.5}'"""
    experiment = f"{NETWORK}programs: {{job: {{run: sh job.sh, on: [w1]}}}}\nhorizon: {{time: 5 s, target: 90%}}\n"
    write_files(tmp_path, {"job.sh": script, "old/kept": "", "x.yaml": experiment})
    run(tmp_path)
    files = tmp_path / "results/x/job/seed=1/files"
    assert sorted(path.name for path in files.iterdir()) == ["latest", "old"]
    assert (files / "latest").resolve() == files / "old"
    assert [path.name for path in (tmp_path / "old").iterdir()] == ["kept"]


@pytest.mark.slow
def test_failure_names_the_limit_on_written_files(tmp_path):
    programs = "programs: {job: {run: sh job.sh, on: [w1]}}\nfidelity: {memory: 400 MB}\n"
    script = "head -c 300000000 /dev/zero > big || { rm big; exit 1; }"
    write_files(tmp_path, {"job.sh": script, "x.yaml": f"{NETWORK}{programs}horizon: {{time: 5 s, target: 90%}}\n"})
    assert "raise fidelity.memory" in " ".join(run(tmp_path, code=1).split())


SPIN = """echo weights > checkpoint.pt; echo 'metric: {"accuracy": 0.5}'; while :; do :; done"""
"""A program that makes no further system call, so that virtual time stands still."""


def write_stopped_project(root, programs):
    experiment = f"{NETWORK}programs: {{job: {programs}}}\nhorizon: {{time: 1 h, target: 90%}}\n"
    write_files(root, {"spin.sh": SPIN, "x.yaml": experiment})
    return root / "results/x/job/seed=1"


@pytest.mark.exhaustive
def test_run_with_a_failed_service_keeps_its_files_and_the_next_attempt_moves_them(tmp_path):
    service = "{run: sh -c 'sleep 1; exit 3', on: [w1], service: true}"
    run_dir = write_stopped_project(tmp_path, f"[{service}, {{run: sh wait.sh, on: [w1]}}]")
    (tmp_path / "wait.sh").write_text("echo weights > checkpoint.pt; sleep 2; while :; do :; done")
    for _ in range(2):
        assert "files are in results/x/job/seed=1/files; the next attempt moves" in run(tmp_path, code=1)
    assert "exited with code 3" in (run_dir / "FAILED").read_text()
    (earlier,) = run_dir.parent.glob("superseded/*")
    for directory in (run_dir, earlier):
        assert (directory / "files/checkpoint.pt").read_text() == "weights\n"


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["interrupt", "timeout"])
def test_stopped_program_keeps_its_files(kernel, tmp_path, monkeypatch, cause):
    # The path of the guest's working directory is too long for a socket.
    (temp_dir := tmp_path / ("t" * 120)).mkdir()
    monkeypatch.setenv("TMPDIR", str(temp_dir))
    run_dir = RunDir(write_stopped_project(tmp_path, "{run: sh spin.sh, on: [w1]}"))
    (spec,) = read_single(tmp_path / "x.yaml")[1]

    def stop(progress):
        if progress.score is not None and progress.state != "failed":
            if cause == "interrupt":
                raise KeyboardInterrupt
            clock.append(3600)

    clock = spend_time(monkeypatch)
    engine = ProgramEngine(kernel, stop, jobs=1, timeout=DEFAULT_TIMEOUT, keep_going=False)
    with pytest.raises(KeyboardInterrupt) if cause == "interrupt" else nullcontext():
        engine.run([(spec, run_dir)])
    assert run_dir.failure.startswith("interrupted" if cause == "interrupt" else "timed out after 3600 s without")
    assert (run_dir.path / "files/checkpoint.pt").read_text() == "weights\n"


@pytest.mark.slow
def test_silent_program_whose_virtual_time_advances_outlasts_the_default_timeout(kernel, tmp_path, monkeypatch):
    run_dir = RunDir(write_stopped_project(tmp_path, "{run: sh steps.sh, on: [w1]}"))
    (tmp_path / "steps.sh").write_text("for i in $(seq 30); do seq 2000000 > /dev/null; sleep 2; done")
    (spec,) = read_single(tmp_path / "x.yaml")[1]
    clock = spend_time(monkeypatch)

    def spend(progress):
        clock[:] = [1000 * progress.time]  # each virtual second takes 1,000 s

    ProgramEngine(kernel, spend, jobs=1, timeout=ProgressTimeout(50_000), keep_going=False).run([(spec, run_dir)])
    assert run_dir.done, run_dir.failure
    assert sum(clock) > 50_000


def spend_time(monkeypatch):
    """Return a list whose sum is added to the wall-clock time of all runs."""
    spent = []
    get_elapsed = RunHandle.elapsed.fget
    monkeypatch.setattr(RunHandle, "elapsed", property(lambda handle: get_elapsed(handle) + sum(spent)))
    return spent
