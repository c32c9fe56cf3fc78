"""Tests for provenance collection."""

import hashlib
from dataclasses import replace
from pathlib import Path

import numpy
import pytest

import testbed
from testbed.record.provenance.collect import (
    KERNEL,
    compute_provenance,
    diff_provenance,
    find_changed_keys,
    hash_built_in_algorithms,
    hash_user_files,
)
from testbed.record.provenance.environment import collect_environment
from testbed.record.revisions import CORE
from testbed.spec.run import AlgorithmConfig, RunSpec
from tests.support.result_factory import make_run_spec

PACKAGE = Path(testbed.__file__).parent


def make_custom_run(folder: Path) -> RunSpec:
    """Return a simulated run with a custom algorithm and model."""
    run = replace(
        make_run_spec("idea", 1), engine="sim", algorithm=AlgorithmConfig("idea", "idea", {}, f"{folder}/idea.py")
    )
    return replace(run, workload=replace(run.workload, model=f"{folder}/net.py:net"))


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "idea.py").write_text("import numpy\nfrom steps import SCALE\nfrom algorithms.fedavg import FedAvg\n")
    (tmp_path / "steps.py").write_text("SCALE = 0.1\n")
    (tmp_path / "net.py").write_text("def net(data): ...\n")
    (tmp_path / "other.py").write_text("never imported\n")
    return tmp_path


def test_tracks_imported_user_code(project: Path) -> None:
    entries = compute_provenance(
        make_custom_run(project), collect_environment(None, make_custom_run(project).algorithm)
    )
    files = [name for name in entries if name.endswith(".py")]
    assert files == ["idea.py", "steps.py", "net.py"] and "algorithm.fedavg" in entries
    assert entries["numpy"] == numpy.__version__ and KERNEL not in entries
    assert hash_user_files(make_custom_run(project)) == {
        name: entries[name] for name in ("idea.py", "steps.py", "net.py")
    }
    for name, text in {"steps.py": "SCALE = 1.0\n", "idea.py": "import steps\n", "net.py": "net = None\n"}.items():
        before = compute_provenance(make_custom_run(project), {})
        (project / name).write_text(text)
        assert diff_provenance(before, compute_provenance(make_custom_run(project), {})) == [name]
    before = compute_provenance(make_custom_run(project), {})
    (project / "other.py").write_text("still not imported")
    (project / "steps.py").write_text("# as in the paper\nSCALE = 1.0\n")
    assert diff_provenance(before, compute_provenance(make_custom_run(project), {})) == []


def test_shows_versions_but_not_digests() -> None:
    old = {"torch": "2.12.0", KERNEL: "a", CORE: "b", "algorithms/ssgd.py": "c", "Python": "3.11"}
    new = {"torch": "2.13.0", KERNEL: "x", CORE: "y", "algorithms/ssgd.py": "z", "Python": "3.11", "scipy": "1"}
    assert diff_provenance(old, new) == [
        "torch 2.12.0 -> 2.13.0",
        "the guest kernel",
        "the testbed's core",
        "algorithms/ssgd.py",
    ]


def test_records_guest_kernel_digest(tmp_path: Path) -> None:
    digests = []
    for text in (b"one build", b"another"):
        (tmp_path / text.decode()).write_bytes(text)
        metadata = collect_environment(tmp_path / text.decode(), AlgorithmConfig("ssgd", "ssgd"))
        digests.append(compute_provenance(make_run_spec("ssgd", 1), metadata)[KERNEL])
    assert digests == [hashlib.sha256(text).hexdigest()[:12] for text in (b"one build", b"another")]


def test_compares_only_shared_components() -> None:
    run = make_run_spec("ssgd", 1)
    entries = compute_provenance(run, {})
    others = [replace(run, engine="sim"), replace(run, workload=replace(run.workload, model="lenet", data="digits"))]
    for other in others:
        assert compute_provenance(other, {}) != entries
        assert diff_provenance(compute_provenance(other, {}), entries) == []
    assert find_changed_keys(dict.fromkeys(entries, "0"), compute_provenance(others[1], {})) == [
        "core", "engine.virtual", "algorithm.ssgd", "optimiser.sgd",
    ]  # fmt: skip


def test_helper_of_a_built_in_algorithm_is_covered_by_its_revision() -> None:
    """As user code, every edit of the solver would make NetMax's stored runs stale."""
    run = make_run_spec("netmax", 1)
    assert hash_user_files(run) == {}
    names = ("netmax", "_netmax_grid", "_netmax_planner", "_netmax_policy")
    assert set(hash_built_in_algorithms(run)) == {f"algorithms/{name}.py" for name in names}
