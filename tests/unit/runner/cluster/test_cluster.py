"""Tests for the parts of cluster execution that need no Dask cluster."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.virtual.cpu_affinity import CoreLease
from testbed.record.run_dir import RunDir
from testbed.runner.cluster.code_bundle import pack, unpack
from testbed.runner.cluster.fingerprint import find_mismatch
from testbed.runner.cluster.result_transfer import store_results
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.usercode.loader import load_function
from tests.support.cli import run_cli
from tests.support.cli_cases import EXPERIMENT
from tests.support.result_factory import make_run_spec


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache"


def make_custom_run(folder: Path) -> RunSpec:
    """Return a run with a custom algorithm, dataset and model."""
    run = make_run_spec("idea", 1)
    workload = replace(run.workload, data=f"{folder}/mine.py:load", model=f"{folder}/mine.py:net")
    return replace(run, workload=workload, algorithm=AlgorithmConfig("idea", "idea", {}, f"{folder}/idea.py"))


def test_bundle_includes_imported_sibling_modules(tmp_path: Path) -> None:
    home = tmp_path / "home"
    (home / "parts").mkdir(parents=True)
    (home / "idea.py").write_text("import numpy\nfrom testbed.api import Algorithm\n")
    (home / "mine.py").write_text("from other import ANSWER\n\n\ndef load():\n    return ANSWER\n")
    (home / "other.py").write_text("import parts.deep\n\nANSWER = parts.deep.ANSWER\n")
    (home / "parts" / "__init__.py").touch()
    (home / "parts" / "deep.py").write_text("ANSWER = 42\n")
    (home / "secret.py").write_text("never imported\n")
    run = make_custom_run(home)
    bundles = pack(run)
    assert {bundle.name.rpartition("/")[2]: set(bundle.files) for bundle in bundles} == {
        "idea.py": {"idea.py"},
        "mine.py:load": {"mine.py", "other.py", "parts/__init__.py", "parts/deep.py"},
        "mine.py:net": {"mine.py", "other.py", "parts/__init__.py", "parts/deep.py"},
    }
    home.rename(tmp_path / "gone")
    remote = unpack(run, bundles)
    assert Path(remote.algorithm.file).read_text().startswith("import numpy")
    assert load_function(remote.workload.data)() == 42
    assert unpack(run, bundles) == remote  # stable paths keep derived caches valid


@pytest.mark.parametrize(("name", "file"), [("packed.mine", "mine.py"), ("packed", "__init__.py")])
def test_module_bundle_includes_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, file: str) -> None:
    (tmp_path / "packed").mkdir()
    for module in ("__init__.py", "mine.py", "deep.py"):
        (tmp_path / "packed" / module).write_text(f"# {module}\n")
    monkeypatch.syspath_prepend(tmp_path)
    run = make_run_spec("ssgd", 1)
    [bundle] = pack(replace(run, workload=replace(run.workload, data=f"{name}:load")))
    assert set(bundle.files) == {"packed/__init__.py", "packed/mine.py", "packed/deep.py"}
    assert bundle.files[f"packed/{file}"] == f"# {file}\n".encode()


def test_dry_run_reports_local_estimate(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", "sim", "--dry-run", "--cluster", "tcp://127.0.0.1:1")
    assert result.returncode == 0 and "6 runs, about " in result.stdout
    assert result.stdout.endswith("the estimate is for this machine; tcp://127.0.0.1:1 was not contacted\n")


def test_built_in_run_has_no_bundles() -> None:
    run = make_run_spec("ssgd", 1)
    assert pack(run) == [] and unpack(run, []) == run


@pytest.mark.parametrize(
    ("remote", "expected"),
    [
        ({}, ""),
        ({"Python": "3.12.1"}, "Python is 3.12.1 on the worker but 3.11.2 locally; "),
        ({"torch": "missing"}, "torch is missing on the worker but 2.13.0 locally; "),
        ({"testbed/cli.py": "b"}, "testbed/cli.py differs on the worker; "),
        ({"testbed/new.py": "c"}, "testbed/new.py differs on the worker; "),
    ],
)
def test_reports_first_fingerprint_mismatch(remote: dict[str, str], expected: str) -> None:
    local = {"Python": "3.11.2", "torch": "2.13.0", "testbed/cli.py": "a"}
    message = find_mismatch(local, {**local, **remote})
    assert message.startswith(expected) and bool(message) == bool(expected)


def test_received_results_replace_failed_run(tmp_path: Path) -> None:
    run = make_run_spec("ssgd", 1)
    folder = RunDir.for_run(tmp_path, run)
    folder.fail("interrupted")
    remote = {"DONE": b"", "metrics.parquet": b"rows", "spec.yaml": b"remote paths", "env.json": b"{}"}
    store_results(run, folder, remote)
    assert {path.name for path in folder.path.iterdir()} == remote.keys()
    assert folder.matches_spec(run) and [path.name for path in folder.path.parent.iterdir()] == ["seed=1"]


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="requires at least two cores")
def test_core_lease_is_exclusive_across_processes() -> None:
    argv = [
        sys.executable,
        "-c",
        "from testbed.engines.virtual.cpu_affinity import CoreLease; print(CoreLease([]).core)",
    ]

    def lease_in_subprocess() -> int:
        return int(subprocess.run(argv, capture_output=True, text=True, check=True).stdout)

    first, second, *_ = sorted(os.sched_getaffinity(0))
    lease = CoreLease([])
    assert (lease.core, lease_in_subprocess()) == (first, second)
    second_lease = CoreLease([lease.core])
    assert second_lease.core == second
    lease.release()
    assert lease_in_subprocess() == first
    second_lease.release()


@pytest.mark.parametrize(
    ("engine", "address", "expected"),
    [
        ("live", "tcp://127.0.0.1:1", "results of the live engine depend on the machine"),
        ("sim", "somewhere", "--cluster somewhere: missing port number in address 'somewhere'; expected e.g. tcp://"),
    ],
)
def test_rejects_invalid_cluster_options(tmp_path: Path, engine: str, address: str, expected: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", engine, "--cluster", address)
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr.startswith(expected)
    assert not (tmp_path / "results").exists()
