"""Tests that a run is outdated if a component that it used has a newer revision, and that old runs stay apart."""

import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

import testbed as tb
from testbed.record.annotations.calibration import Calibration, EventTiming, hash_settings
from testbed.record.provenance.collect import list_corrections
from testbed.record.provenance.environment import collect_environment
from testbed.record.results import load
from testbed.record.revisions import REVISIONS, get_revision, list_components
from testbed.record.run_dir import RunDir
from testbed.runner.validation.scale_check import _hash_pair
from testbed.spec.run import AlgorithmConfig
from tests.regression.cases import CASES, build_run
from tests.support.cli import print_comparison
from tests.support.edited_project import Project
from tests.support.orphans import ROOT
from tests.support.result_factory import FakeRun
from tests.support.timeout import TIMEOUT


@pytest.fixture
def increment(monkeypatch):
    return lambda component: monkeypatch.setitem(REVISIONS, component, get_revision(component) + 1)


def test_components_follow_from_the_spec() -> None:
    run = build_run("algorithm.fedavg")
    assert list_components(run) == [
        "core", "engine.sim", "algorithm.fedavg", "model.mlp", "dataset.digits", "optimiser.sgd",
    ]  # fmt: skip
    custom = replace(run.workload, model="/x/own.py:build", data="/x/own.py:load")
    assert {"model.custom", "dataset.custom"} < set(list_components(replace(run, workload=custom)))
    program = build_run(next(name for name in CASES if "program" in name))
    assert list_components(program) == ["core", "engine.virtual", "engine.programs"]


def test_newer_revision_marks_and_repeats_only_the_runs_that_used_it(tmp_path: Path, increment) -> None:
    project = Project(tmp_path)
    project.run()

    def list_warnings():
        return re.findall(r"\w+ ran before a correction[^;]*", " ".join(str(tb.load(project.root)).split()))

    def list_superseded():
        return sorted(path.parents[1].name for path in project.root.glob("*/superseded/*"))

    for unused in ("engine.virtual", "engine.programs", "algorithm.netmax", "model.mlp", "optimiser.adam"):
        increment(unused)
    assert not list_warnings()
    project.run()
    assert not list_superseded()

    increment("algorithm.ssgd")
    (warning,) = list_warnings()
    assert warning.startswith("SSGD ran before a correction of algorithm.ssgd (see CHANGELOG.md)")
    project.run()
    assert list_superseded() == ["ssgd"]
    assert not list_warnings()

    increment("dataset.digits")
    project.run()
    assert list_superseded() == ["fedavg", "ssgd", "ssgd"]


def test_subclass_uses_the_component_of_its_parent(tmp_path: Path, increment) -> None:
    (tmp_path / "mine.py").write_text("import algorithms.ssgd")
    run = replace(build_run("algorithm.ssgd"), algorithm=AlgorithmConfig("mine", "mine", {}, str(tmp_path / "mine.py")))
    run_dir = RunDir.for_run(tmp_path, run)
    run_dir.begin(run, {})
    increment("algorithm.fedavg")
    assert list_corrections(run_dir.read_provenance(run)) == []
    increment("algorithm.ssgd")
    assert list_corrections(run_dir.read_provenance(run)) == ["algorithm.ssgd"]


def record(**revisions: int) -> dict:
    """Return the `env.json` of a version that had more components than today's."""
    return {"revisions": {"core": 1, "engine.sim": 1, **revisions}, "code": {}}


DIGESTS = {"code": {"the testbed's own code": "5943ac21cc622f2b"}, "flow_model": "5f9236b486ef15cb"}
"""Version 0.2.637 recorded digests instead of revisions."""
NO_DIGESTS = {"algorithm": "f00", "flow_model": "5f9236b486ef15cb", "python": "3.11.2"}
"""Version 0.1.0 recorded neither."""


def write_runs(results: Path, *environments: dict) -> Path:
    for seed, environment in enumerate(environments, 1):
        run_dir = FakeRun("ssgd", seed, [(10.0, 0.9)]).write(results)
        (run_dir.path / "env.json").write_text(json.dumps(environment))
    return results / "demo"


@pytest.mark.parametrize(
    ("first", "second", "num_curves"),
    [
        (record(parser=2), record(parser=2), 1),
        (record(parser=2), record(parser=3), 2),
        (record(), record(parser=1), 1),
        (record(), record(parser=2), 2),
        (record(parser=2), record(), 2),
        (record(), record(core=2), 2),
        (DIGESTS, DIGESTS, 1),
        (DIGESTS, DIGESTS | {"code": {"the testbed's own code": "other"}}, 2),
        (DIGESTS, record(), 2),
        (DIGESTS, NO_DIGESTS, 2),
        (NO_DIGESTS, NO_DIGESTS, 1),
        (NO_DIGESTS, NO_DIGESTS | {"algorithm": "other"}, 2),
        (NO_DIGESTS, NO_DIGESTS | {"flow_model": "other"}, 2),
        (NO_DIGESTS, NO_DIGESTS | {"python": "3.12.0"}, 2),
    ],
)
def test_old_runs_share_a_curve_only_with_equal_revisions(first, second, num_curves: int, tmp_path: Path) -> None:
    assert len(load(write_runs(tmp_path, first, second)).algorithms) == num_curves


@pytest.mark.parametrize("environment", [record(), DIGESTS, NO_DIGESTS])
def test_report_of_an_old_run_points_to_the_changelog(environment: dict, tmp_path: Path) -> None:
    result = print_comparison(tmp_path, str(write_runs(tmp_path, environment)))
    assert result.returncode == 0
    assert "SSGD ran before a correction of the testbed's core (see CHANGELOG.md)" in " ".join(result.stdout.split())


@pytest.mark.parametrize(("component", "is_valid"), [("core", False), ("engine.sim", False), ("model.cnn", True)])
def test_calibration_and_check_of_scale_follow_the_simulator(component, is_valid, tmp_path: Path, increment) -> None:
    run = build_run("algorithm.ssgd")
    run_dir = RunDir.for_run(tmp_path, run)

    def record_simulator() -> str:
        run_dir.begin(run, collect_environment(None, run.algorithm))
        return run_dir.read_flow_model()

    rows = (EventTiming("target", "ssgd", "", 0, 1.0, 1.0),)
    calibration = Calibration("x", 1, "99%", hash_settings(run), record_simulator(), rows)
    digest = _hash_pair(run, run)
    increment(component)
    assert (not calibration.find_mismatch([run], [record_simulator()])) == is_valid
    assert (_hash_pair(run, run) == digest) == is_valid


def test_old_run_keeps_the_revision_that_its_calibration_names(tmp_path: Path) -> None:
    environment = record(**{"engine.sim.flows.congestion": 2}) | {"flow_model": "2"}
    assert RunDir(write_runs(tmp_path, environment) / "ssgd/seed=1").read_flow_model() == "2.2"


@pytest.mark.exhaustive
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
