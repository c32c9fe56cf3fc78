"""The files that real runs open decide which of them are repeated, and recording them takes no virtual time."""

import compileall
import shutil
import sys

import pandas as pd
import pytest

from testbed.record.run_dir import RunDir
from testbed.runner.executor import LocalExecutor
from tests.support.opened_files import (
    EXPERIMENT,
    NETWORK,
    READERS,
    edit,
    find_readers,
    plan,
    write_algorithm_project,
    write_files,
)
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

REPORT = """import time; time.sleep(0.1); print('metric: {"accuracy": 0.5}')\n"""
PROGRAMS = {
    "x.yaml": f"""{NETWORK}\
programs:
  launcher: sh launch.sh client.key .
  module: {sys.executable} -S -m lab.train
horizon: {{time: 5 s, target: 80%}}
""",
    "launch.sh": (
        ". ./.env; . ./tokens.sh\n"
        "cat $1 conf/cur*.txt venv/lib/tool.py results/x/launcher/*/spec.yaml > /dev/null\n"
        "cd src && sh inner.sh\n"
    ),
    "src/inner.sh": f"{sys.executable} -S train.py\n",
    "src/train.py": f"import model\n{REPORT}",
    "src/model.py": "",
    "lab/train.py": f"import lab.model\n{REPORT}",
    "lab/model.py": "",
    ".env": "KEY=PRIVATE\n",
    "tokens.sh": "#!/bin/sh\nexport TOKEN='PRIVATE token'\n",
    "client.key": "PRIVATE\n",
    "conf/a.txt": "PRIVATE a\n",
    "conf/b.txt": "PRIVATE b\n",
    "plot.py": "",
    "venv/pyvenv.cfg": "",
    "venv/lib/tool.py": "",
}
OPENED = {
    "launcher": {
        "launch.sh", "src/inner.sh", "src/train.py", "src/model.py", ".env", "tokens.sh", "client.key", "conf/a.txt",
    },
    "module": {"lab/train.py", "lab/model.py"},
}  # fmt: skip
LOSS = """\
import functools, pathlib, torch

@functools.cache
def read_weight():
    return float(pathlib.Path(__file__).with_suffix(".txt").read_text())

calls = []

def loss(outputs, labels):
    calls.append(1)
    return torch.nn.functional.cross_entropy(outputs, labels) * (read_weight() if len(calls) > 8 else 1)
"""


def execute(kernel, work):
    LocalExecutor(kernel, jobs=2, timeout=TIMEOUT).run(work, lambda _: None, keep_going=False)
    assert [run_dir.error_message for _, run_dir in work] == [""] * len(work)
    return work


def list_pending(root):
    return {run.algorithm.label for run, _ in plan(root, "virtual", rerun_stale=True)}


@pytest.fixture(scope="module")
def programs(kernel, tmp_path_factory):
    root = tmp_path_factory.mktemp("programs")
    write_files(root, PROGRAMS)
    (root / "conf/current.txt").symlink_to("a.txt")
    compileall.compile_dir(root, quiet=1)  # Python then opens only the bytecode of the modules
    return root, execute(kernel, plan(root, "virtual"))


@pytest.fixture(scope="module")
def algorithm(kernel, tmp_path_factory):
    root = tmp_path_factory.mktemp("algorithm")
    write_algorithm_project(root)
    return root, execute(kernel, plan(root, "virtual"))


@pytest.mark.parametrize("project", ["algorithm", "programs"])
def test_recording_changes_no_virtual_time(project, kernel, request, monkeypatch):
    root, work = request.getfixturevalue(project)
    run, recorded = work[-1]
    unrecorded = RunDir.for_run(root / "control", run)
    monkeypatch.setattr(RunDir, "start_recorder", lambda _: None)
    execute(kernel, [(run, unrecorded)])
    assert recorded.read_files(run).is_recorded
    assert not unrecorded.read_files(run).is_recorded
    assert len(pd.read_parquet(recorded.table_path("metrics")))
    for table in ("metrics", "messages", "spans", "links"):
        frames = [pd.read_parquet(run_dir.table_path(table)) for run_dir in (recorded, unrecorded)]
        pd.testing.assert_frame_equal(*frames, check_exact=True)


def test_an_edit_repeats_the_seeds_that_read_the_file(algorithm):
    root, _ = algorithm
    assert find_readers(root, "virtual") == READERS


@pytest.mark.parametrize("is_moved", [False, True])
def test_an_edit_repeats_the_programs_that_read_the_file(programs, is_moved, tmp_path):
    root, _ = programs
    if is_moved:
        root = shutil.copytree(root, tmp_path / "moved", symlinks=True)
    for name in sorted(PROGRAMS.keys() - {"x.yaml"}):
        with edit(root / name):
            assert list_pending(root) == {label for label in OPENED if name in OPENED[label]}, name


def test_a_link_that_points_elsewhere_is_an_edit(programs, tmp_path):
    root = shutil.copytree(programs[0], tmp_path / "moved", symlinks=True)
    (root / "conf/current.txt").unlink()
    (root / "conf/current.txt").symlink_to("b.txt")
    assert list_pending(root) == {"launcher"}


def test_results_hold_the_sources_and_no_other_input(programs):
    _, work = programs
    for run, run_dir in work:
        files = [path for path in run_dir.path.rglob("*") if path.is_file()]
        assert [path for path in files if b"PRIVATE" in path.read_bytes()] == []
        sources = [name for name in OPENED[run.algorithm.label] - {"tokens.sh"} if name.endswith((".py", ".sh"))]
        copies = [path.read_text() for path in files if path.suffix in (".py", ".sh")]
        assert sorted(copies) == sorted(PROGRAMS[name] for name in sources)


def test_shared_compute_processes_attribute_files_to_their_workloads(kernel, tmp_path):
    experiment = EXPERIMENT.replace("./idea.py", "ssgd").replace("time: 1 s", "time: 3 s")
    experiment += "matrix: {workload.loss: [./a.py:loss, ./b.py:loss]}\n"
    write_files(tmp_path, {"x.yaml": experiment, "a.py": LOSS, "b.py": LOSS, "a.txt": "1", "b.txt": "1"})
    execute(kernel, plan(tmp_path, "virtual"))
    assert not plan(tmp_path, "virtual")
    (tmp_path / "b.txt").write_text("2")
    pending = {(run.workload.loss, run.seed) for run, _ in plan(tmp_path, "virtual")}
    assert pending == {(f"{tmp_path}/b.py:loss", seed) for seed in (1, 2)}
