"""What a run's numbers rest on: which code counts, and how results of earlier versions are read."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from pathlib import Path

import numpy
import pytest

import testbed
from testbed.record.provenance.collect import KERNEL, find_changed_keys, own_part, provenance, provenance_differences
from testbed.record.provenance.environment import environment
from testbed.record.provenance.project_code import PROJECT
from testbed.record.run_dir import RunFolder
from testbed.spec.run import AlgorithmChoice, RunSpec
from tests.support.result_factory import run_spec

PACKAGE = Path(testbed.__file__).parent


def own(folder: Path) -> RunSpec:
    """A simulated run of an algorithm of the user's own, with a model of his own."""
    run = replace(run_spec("idea", 1), engine="sim", algorithm=AlgorithmChoice("idea", "idea", {}, f"{folder}/idea.py"))
    return replace(run, workload=replace(run.workload, model=f"{folder}/net.py:net"))


@pytest.fixture
def mine(tmp_path: Path) -> Path:
    (tmp_path / "idea.py").write_text("import numpy\nfrom steps import SCALE\nfrom algorithms.fedavg import FedAvg\n")
    (tmp_path / "steps.py").write_text("SCALE = 0.1\n")
    (tmp_path / "net.py").write_text("def net(data): ...\n")
    (tmp_path / "other.py").write_text("nobody imports this\n")
    return tmp_path


def test_all_of_the_users_code_counts_that_is_imported(mine: Path) -> None:
    made = provenance(own(mine), environment(None, own(mine).algorithm))
    files = [name for name in made if name.endswith(".py")]
    assert files == ["idea.py", "steps.py", "net.py"] and "algorithm.fedavg" in made
    assert made["numpy"] == numpy.__version__ and KERNEL not in made
    assert own_part(own(mine)) == {name: made[name] for name in ("idea.py", "steps.py", "net.py")}
    for name, text in {"steps.py": "SCALE = 1.0\n", "idea.py": "import steps\n", "net.py": "net = None\n"}.items():
        before = provenance(own(mine), {})
        (mine / name).write_text(text)
        assert provenance_differences(before, provenance(own(mine), {})) == [name]
    before = provenance(own(mine), {})
    (mine / "other.py").write_text("nor this")
    (mine / "steps.py").write_text("# as in the paper\nSCALE = 1.0\n")
    assert provenance_differences(before, provenance(own(mine), {})) == []


def test_versions_are_named_and_the_rest_is_not() -> None:
    there = {"torch": "2.12.0", KERNEL: "a", PROJECT: "b", "algorithms/ssgd.py": "c", "Python": "3.11"}
    here = {"torch": "2.13.0", KERNEL: "x", PROJECT: "y", "algorithms/ssgd.py": "z", "Python": "3.11", "scipy": "1"}
    assert provenance_differences(there, here) == [
        "torch 2.12.0 -> 2.13.0",
        "the guest kernel",
        "the testbed's own code",
        "algorithms/ssgd.py",
    ]


def test_a_guests_kernel_counts_where_there_is_one(tmp_path: Path) -> None:
    digests = []
    for text in (b"one build", b"another"):
        (tmp_path / text.decode()).write_bytes(text)
        made_with = environment(tmp_path / text.decode(), AlgorithmChoice("ssgd", "ssgd"))
        digests.append(provenance(run_spec("ssgd", 1), made_with)[KERNEL])
    assert digests == [hashlib.sha256(text).hexdigest()[:12] for text in (b"one build", b"another")]


def test_runs_differ_only_in_code_that_both_have_used() -> None:
    run = run_spec("ssgd", 1)
    made = provenance(run, {})
    others = [replace(run, engine="sim"), replace(run, workload=replace(run.workload, model="lenet", data="digits"))]
    for other in others:
        assert provenance(other, {}) != made
        assert provenance_differences(provenance(other, {}), made) == []
    assert find_changed_keys(dict.fromkeys(made, "0"), provenance(others[1], {})) == [
        "core", "engine.virtual", "algorithm.ssgd", "optimiser.sgd", "partition.iid",
    ]  # fmt: skip


def earlier(folder: RunFolder, algorithm: bytes) -> None:
    """Leave what version 0.1.0 wrote down."""
    made_with = json.loads((folder.path / "env.json").read_text())
    made_with.pop("code", None)
    made_with["algorithm"] = hashlib.sha256(algorithm).hexdigest()
    (folder.path / "env.json").write_text(json.dumps(made_with))


def test_of_earlier_results_only_the_algorithm_is_known(tmp_path: Path) -> None:
    run = run_spec("ssgd", 1)
    today = provenance(run, environment(None, run.algorithm))
    file = PACKAGE.parent / "algorithms" / "ssgd.py"
    told = "the testbed's own code, which was not recorded then"
    folder = RunFolder.of(tmp_path, run)
    folder.begin(run, environment(None, run.algorithm))
    assert folder.provenance(run) == today
    earlier(folder, file.read_bytes())
    same = folder.provenance(run)
    assert provenance_differences(same, today) == [told]
    earlier(folder, b"another")
    assert set(provenance_differences(folder.provenance(run), today)) == {told, "algorithm.ssgd"}
    assert provenance_differences(same, folder.provenance(run)) == ["algorithm.ssgd"]  # these two can be told apart
