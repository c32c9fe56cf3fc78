"""Tests that the right version of user code runs on both engines, and that edits rerun exactly the affected runs."""

import shutil
from types import SimpleNamespace

import pandas as pd
import pytest
import torch  # noqa: F401  so that dry runs happen in this process, as in a notebook

from testbed.engines.sim.engine import SimEngine
from testbed.engines.virtual.engine import VirtualEngine
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.runner.validation.smoke_test import run_smoke_tests
from tests.support.user_project import (
    DEPENDENCIES,
    ROLES,
    VERSIONS,
    get_value,
    locate,
    read_values,
    write_project,
    write_value,
)

pytestmark = pytest.mark.exhaustive
ENGINES = ("sim", "virtual")
OFFSET = 500


def plan(root, engine="sim"):
    runs = [run for version in VERSIONS for run in read_experiment(root / f"{version}.yaml", engine).runs]
    return find_pending_runs(runs, root / "results")


def list_pending(root):
    return {(run.experiment[:2], run.algorithm.label) for run, _ in plan(root)}


@pytest.fixture(scope="module")
def project(kernel, tmp_path_factory):
    """Run both versions in shared processes, edit every dependency, and run them again on both engines."""
    root = tmp_path_factory.mktemp("project")
    seen = tmp_path_factory.mktemp("seen")
    values = {}
    with pytest.MonkeyPatch.context() as patch:
        for offset, engine in ((0, "sim"), (OFFSET, "sim"), (OFFSET, "virtual")):
            write_project(root, seen, offset)
            if engine == "sim":  # the loaders run again, and may create files but not change them
                for file in seen.glob("*-data"):
                    file.unlink()
            patch.syspath_prepend(root / "src")
            work = plan(root, engine)
            assert len(work) == 4
            if not offset:
                run_smoke_tests(run for run, _ in work)
            for file in seen.iterdir():
                if not file.name.endswith("data"):  # the runs must report, not the dry runs
                    file.unlink()
            runner = SimEngine(lambda _: None) if engine == "sim" else VirtualEngine(kernel, lambda _: None)
            runner.run(work)
            assert [run_dir.failure for _, run_dir in work] == [None] * 4
            for version, (_, run_dir) in zip(VERSIONS, work[::2], strict=True):
                values[engine, version] = read_values(seen, version, run_dir.path)
        yield SimpleNamespace(root=root, values=values)


@pytest.mark.usefixtures("unconfined")
@pytest.mark.parametrize("dependency", DEPENDENCIES)
@pytest.mark.parametrize("role", ROLES)
def test_right_code_runs_and_an_edit_reruns_it(project, role, dependency):
    for engine in ENGINES:
        for version in VERSIONS:
            assert project.values[engine, version][role][dependency] == get_value(version, role, dependency) + OFFSET

    affected = {("v2", "main")} if role == "algorithm" else {("v2", "main"), ("v2", "ssgd")}
    file = locate(project.root, "v2", role, dependency)
    original = file.read_text()
    try:
        write_value(file, 999)
        assert list_pending(project.root) == affected
    finally:
        file.write_text(original)


def test_comments_and_a_move_rerun_nothing(project, tmp_path, monkeypatch):
    moved = shutil.copytree(project.root, tmp_path / "moved")
    monkeypatch.syspath_prepend(moved / "src")
    for file in moved.rglob("*.py"):
        file.write_text(f"# a comment\n{file.read_text()}")
    assert list_pending(moved) == set()
    # No smoke test has observed this file at its new place, so only the stored manifest knows it.
    write_value(locate(moved, "v2", "algorithm", "file"), 999)
    assert list_pending(moved) == {("v2", "main")}


def test_run_stores_the_modules_that_it_imports(project):
    sources = project.root / "results/v1/main/seed=1/sources"
    for role in ("algorithm", "model", "data"):
        stored = {str(file.relative_to(sources / role)) for file in (sources / role).rglob("*.*")}
        assert stored == {"config.py", f"near_v1_{role}.py", f"top_{role}.py", "lab/__init__.py", f"lab/v1_{role}.py"}


def test_parallel_runs_of_two_experiments_may_share_a_label_and_seed(kernel, tmp_path):
    work = []
    for name, seconds in (("short", 1), ("long", 2)):
        (tmp_path / f"{name}.yaml").write_text(
            "network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 1 ms}}\n"
            "workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}\n"
            "compute: {step: 100 ms}\n"
            "algorithms: [ssgd]\n"
            f"horizon: {{time: {seconds} s, evaluate_every: 0.5 s, target: 99%}}\n"
        )
        (run,) = read_experiment(tmp_path / f"{name}.yaml").runs
        work.append((run, RunDir.for_run(tmp_path, run)))
    assert VirtualEngine(kernel, lambda _: None).run(work) == 0
    ends = [pd.read_parquet(run_dir.table_path("metrics"))["time"].max() for _, run_dir in work]
    assert ends == pytest.approx([1, 2], abs=0.11)
