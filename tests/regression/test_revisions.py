"""Tests of stale run detection after revision increments and refactoring, and with legacy digests."""

import json
import os
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.record import load, revisions
from testbed.record.annotations.calibration import hash_settings
from testbed.record.provenance.collect import compute_provenance, diff_provenance
from testbed.record.run_dir import RunDir
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.spec.run import AlgorithmConfig
from tests.regression.cases import build_run
from tests.regression.reference import run_case
from tests.support.orphans import ROOT
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

LEGACY_CODE = {
    "algorithms/fedavg.py": "9e3628576f14f754",
    "the testbed's own code": "5943ac21cc622f2b",
    "the testbed's sim engine": "e56dd5ce37642e21",
    "the testbed's model mlp": "6844f9760f802871",
    "the testbed's data digits": "ae6910724c52ab68",
}
"""Digests written by version 0.2.637."""


@pytest.fixture
def revision_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(revisions, "REVISION_LOG", [])


@pytest.mark.usefixtures("revision_one")
@pytest.mark.parametrize("altered", [None, *LEGACY_CODE])
def test_only_known_legacy_digests_are_pooled_with_revision_one(altered: str | None, tmp_path: Path) -> None:
    run_case("algorithm.fedavg", tmp_path)
    run = build_run("algorithm.fedavg")
    new, old = RunDir.for_run(tmp_path, run), RunDir.for_run(tmp_path, replace(run, seed=2))
    shutil.copytree(new.path, old.path)
    code = {key: "0" * 16 if key == altered else digest for key, digest in LEGACY_CODE.items()}
    legacy = {"code": code, "flow_model": "5f9236b486ef15cb", "reading": "a2021cd272c6fe19"}
    (old.path / "env.json").write_text(json.dumps(legacy))
    assert len(load(tmp_path / run.experiment).algorithms) == (2 if altered else 1)
    assert old.read_flow_model() == new.read_flow_model() and old.spec.parser_revision == new.spec.parser_revision


@pytest.mark.usefixtures("revision_one")
def test_new_component_affects_only_its_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    names = ["workload.clip.ssgd", "algorithm.fedavg"]
    for name in names:
        run_case(name, tmp_path)
    runs = [build_run(name) for name in names]
    monkeypatch.setitem(revisions.FEATURES, "workload.new", lambda run: run.workload.clip)
    assert find_pending_runs(runs, tmp_path, rerun_stale=True) == []
    revisions.REVISION_LOG.append(("workload.new", "a fix"))
    assert [run for run, _ in find_pending_runs(runs, tmp_path, rerun_stale=True)] == runs[:1]


def test_ignores_refactoring_but_detects_swapped_model(tmp_path: Path) -> None:
    for directory in ("testbed", "algorithms", "tests/regression", "tests/support"):
        shutil.copytree(ROOT / directory, tmp_path / directory)
    (tmp_path / "tests/__init__.py").touch()

    def run_python(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, *arguments], cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(tmp_path)},
            capture_output=True, text=True, timeout=TIMEOUT, check=False,
        )  # fmt: skip

    def append(file: str, line: str) -> None:
        (tmp_path / file).write_text(f"{(tmp_path / file).read_text()}{line}\n")

    prelude = "from tests.regression.reference import *; from testbed.runner.reuse.staleness import find_pending_runs\n"
    assert run_python("-c", prelude + "run_case('algorithm.ssgd', Path('results'))").returncode == 0
    for file in ("testbed/workload/backends/numpy_lenet.py", "testbed/engines/sim/engine.py"):
        append(file, "UNUSED = 1")
    seeds = "from dataclasses import replace; runs = [replace(build_run('algorithm.ssgd'), seed=n) for n in (1, 2)]\n"
    count = "print([len(find_pending_runs(runs, Path('results'), again)) for again in (False, True)])"
    plan = run_python("-c", prelude + seeds + count)
    assert plan.stdout == "[1, 1]\n"
    append("algorithms/ssgd.py", "UNUSED = 1")
    assert run_python("-c", prelude + seeds + count).stdout == "[2, 2]\n"
    append("testbed/workload/models/registry.py", "MODELS['transformer'] = MODELS['lstm']")
    update = run_python("-m", "tests.regression.update", "model.transformer")
    assert update.returncode == 1 and "model.transformer: results changed without a new revision" in update.stderr


def test_new_spec_fields_keep_stored_calibrations_valid() -> None:
    run = build_run("network.events")
    hash_v0_2_637 = "05fc2c602d085454293fcf72be346664a8a92531db86e02985416e27cf2d51ac"
    assert hash_settings(run) == hash_v0_2_637
    assert hash_settings(replace(run, horizon=replace(run.horizon, sustain=2))) != hash_v0_2_637


@pytest.mark.usefixtures("revision_one")
def test_subclass_inherits_components_of_base(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "mine.py").write_text("import algorithms.ssgd")
    run = replace(build_run("algorithm.ssgd"), algorithm=AlgorithmConfig("mine", "mine", {}, str(tmp_path / "mine.py")))
    run_dir = RunDir.for_run(tmp_path, run)
    run_dir.begin(run, {})
    monkeypatch.setitem(revisions.FEATURES, "workload.new", lambda run: run.algorithm.name == "ssgd")
    revisions.REVISION_LOG.append(("workload.new", "a fix"))
    assert diff_provenance(run_dir.read_provenance(run), compute_provenance(run, {})) == ["workload.new 1 -> 2"]
