"""A run's manifest follows from what its processes open."""

import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.inputs import describe_inputs
from testbed.engines.sim.engine import SimEngine
from testbed.record.provenance.environment import collect_environment
from testbed.record.provenance.opened_files import MAX_LISTED_INPUTS
from testbed.record.provenance.stored_files import drop_shared_outputs
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.spec.run import AlgorithmConfig, ProgramSpec
from testbed.usercode.search import find_user_package
from tests.support.opened_files import READERS, edit, find_readers, plan, write_algorithm_project, write_files
from tests.support.result_factory import make_run_spec
from tests.support.timeout import TIMEOUT

RESULTS = Path("results")


@pytest.fixture(autouse=True)
def work_in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def begin(command, seed=1, env=()):
    config = AlgorithmConfig("job", "job", programs=(ProgramSpec(command, env=env),), folder=str(Path.cwd()))
    run = replace(make_run_spec("job", seed), algorithm=config)
    run_dir = RunDir.for_run(RESULTS, run)
    run_dir.begin(run, collect_environment(None, config) | describe_inputs(run))
    write_rows(run_dir.table_path("metrics"), "metrics", [])
    return run, run_dir


def execute(script, seed=1):
    """Record a shell script on the host, as a program whose run has yet to finish."""
    Path("job.sh").write_text(script)
    run, run_dir = begin("sh job.sh", seed)
    recorder = run_dir.start_recorder()
    try:
        command = recorder.wrap(["/bin/sh", "job.sh", str(seed)])
        subprocess.run(command, pass_fds=[recorder.socket.fileno()], check=True, timeout=TIMEOUT)
    finally:
        recorder.close()
    return run, run_dir


def is_stale(run, rerun_stale=False):
    return bool(find_pending_runs([run], RESULTS, rerun_stale))


@pytest.mark.slow
def test_simulated_runs(tmp_path):
    write_algorithm_project(tmp_path)
    assert SimEngine(lambda _: None, jobs=2).run(plan(tmp_path, "sim")) == 0
    assert find_readers(tmp_path, "sim") == READERS


@pytest.mark.parametrize("script", ["cat a.txt", "cat a.*"])
def test_an_edit_during_the_run_makes_it_stale(script):
    Path("a.txt").write_text("1")
    run, run_dir = execute(script)
    Path("a.txt").write_text("22")
    run_dir.finish()
    assert is_stale(run)


@pytest.mark.parametrize(
    "script",
    [
        "mkdir out; echo 1 > out/a; cat out/a",
        "mkdir new; echo 1 > new/a; mv new out; cat out/a",
        "mkdir out; echo 1 > out/a; ln -s out/a latest; cat latest",
        "mkdir out; cp job.sh out/; mv out/job.sh out/a; cat out/a",
    ],
)
def test_outputs_never_count(script):
    run, run_dir = execute(script)
    run_dir.finish()
    Path("out/a").write_text("22")
    assert not is_stale(run, rerun_stale=True)


def test_a_file_that_only_a_later_seed_writes_is_an_output():
    Path("best").write_text("0")
    paths = {}
    for seed in (1, 2):
        paths[seed] = execute("cat best; [ $1 = 1 ] || echo 2 > best", seed)
        paths[seed][1].finish()
    run, run_dir = paths[1]
    assert is_stale(run)
    drop_shared_outputs([paths[2][1].path], [run_dir.path])
    assert not is_stale(run, rerun_stale=True)


def test_many_inputs_stay_out_of_env_json_but_count(tmp_path):
    names = [f"images/{index:04}" for index in range(2 * MAX_LISTED_INPUTS)]
    write_files(tmp_path, dict.fromkeys(names, ""))
    run, run_dir = execute("cat images/*")
    run_dir.finish()
    assert len(json.loads((run_dir.path / "env.json").read_text())["manifest"]) == MAX_LISTED_INPUTS
    with edit(Path(names[-1])):
        assert is_stale(run)
    assert not is_stale(run)


@pytest.mark.parametrize(
    ("script", "changed", "repeats"),
    [
        ("git status; git diff", "notes/new.md", False),
        ("git status; git diff", "notes/a.md", False),
        ("git status; ls no*", "notes/new.md", True),
        ("git status; cat no*/a.md", "notes/a.md", True),
        ("git hash-object no*/a.md", "notes/a.md", True),
    ],
)
def test_what_git_scans_is_no_input(tmp_path, script, changed, repeats):
    write_files(tmp_path, {"notes/a.md": "1"})
    subprocess.run("git init -q && git add . && echo 2 > notes/a.md", shell=True, check=True, timeout=TIMEOUT)
    run, run_dir = execute(f"export GIT_PAGER=cat; {script}")
    run_dir.finish()
    Path(changed).write_text("333")
    assert is_stale(run) == repeats


@pytest.mark.parametrize("target", ["libs", "."])
def test_only_the_files_of_a_record_are_libraries(tmp_path, target):
    installed = ["tool/__init__.py", "tool/a,b.json", "space/part/__init__.py", "single.py"]
    own = ["helper.py", "tool/mine.json", "editable/__init__.py"]
    files = dict.fromkeys([*installed, *own], "")
    files["tool-1.dist-info/RECORD"] = "".join(f'"{name}",,\n' for name in [*installed, "../../bin/tool"])
    files["editable-1.dist-info/RECORD"] = "__editable__.editable-1.pth,,\n"
    write_files(tmp_path / target, files)
    Path("main.py").write_text("import editable, helper, single, space.part, tool\n")
    script = f"PYTHONPATH={target} {sys.executable} -BS main.py; cat {target}/tool/*.json"
    _, run_dir = execute(script)
    run_dir.finish()
    entries = json.loads((run_dir.path / "env.json").read_text())["manifest"].values()
    expected = {tmp_path / "job.sh", tmp_path / "main.py", *(tmp_path / target / name for name in own)}
    assert {Path(entry["path"]) for entry in entries} == expected
    found = [name for name in ("helper", "editable", "tool", "space", "single") if find_user_package(name, [target])]
    assert found == ["helper", "editable"]


@pytest.mark.parametrize(("name", "conflicts"), [("SLURM_JOB_ID", False), ("SLURM_ARRAY_TASK_ID", True)])
def test_a_program_may_be_passed_the_number_of_its_job(name, conflicts, monkeypatch):
    monkeypatch.setenv(name, "1")
    run, run_dir = begin("true", env=(name,))
    monkeypatch.setenv(name, "2")
    assert bool(run_dir.spec.find_conflicts(run)) == conflicts


@pytest.mark.parametrize("word", ["'SERVER=db;PWD={}'", "https://example.invalid/x?sig={}", '"SERVER=$S;PWD={}"'])
def test_a_connection_string_in_a_command_is_hidden_but_compared(word):
    command = f"job {word} ftp://me:other@example.invalid"
    run, run_dir = begin(command.format("madeup0Key1"))
    assert "madeup0Key" not in (run_dir.path / "spec.yaml").read_text()
    assert not run_dir.spec.find_conflicts(run)
    other = replace(run.algorithm, programs=(ProgramSpec(command.format("madeup0Key2")),))
    assert run_dir.spec.find_conflicts(replace(run, algorithm=other))


def test_a_deleted_input_warns(caplog):
    Path("a.txt").write_text("1")
    run, run_dir = execute("cat a.*")
    run_dir.finish()
    Path("a.txt").unlink()
    assert not is_stale(run)
    assert "no longer exist (the program input a.txt)" in caplog.text
    assert is_stale(run, rerun_stale=True)


def test_python_reports_its_opens_where_the_kernel_cannot(tmp_path):
    write_files(tmp_path, {"named.txt": "1", "computed.txt": "1"})
    run, run_dir = begin("job named.txt")
    recorder = run_dir.start_recorder()
    fd = recorder.socket.fileno()
    code = "import sys; from testbed.usercode.open_monitor import attach; sys.platform = 'darwin'; "
    code += f"attach({fd}); open('computed.txt')"
    subprocess.run([sys.executable, "-c", code], pass_fds=[fd], check=True, timeout=TIMEOUT)
    recorder.close()
    run_dir.finish()
    assert not is_stale(run)
    for name in ("named.txt", "computed.txt"):
        with edit(Path(name)):
            assert is_stale(run)


def test_an_unfinished_run_holds_only_source_code(tmp_path):
    write_files(tmp_path, {"train.py": "", ".env": "A=1", "a.csv": "1", "venv/pyvenv.cfg": "", "venv/bin/tool.py": ""})
    for seed in (1, 2):
        _, run_dir = begin("python train.py .env a.csv .", seed)
        assert [path.name for path in run_dir.path.glob("program-*")] == ["program-train.py"]
