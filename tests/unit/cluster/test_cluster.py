"""Rules of running on a cluster that need no cluster."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.cluster.code_bundle import pack, unpack
from testbed.cluster.fingerprint import difference
from testbed.cluster.result_transfer import land
from testbed.engines.virtual.cpu_affinity import CoreLease
from testbed.record.run_dir import RunFolder
from testbed.spec.run import AlgorithmChoice, RunSpec
from testbed.spec.user_code import function_of
from tests.support.cli import command
from tests.support.result_factory import run_spec
from tests.unit.commands.test_cli import EXPERIMENT


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache"


def own(folder: Path) -> RunSpec:
    """A run whose algorithm, data and model are the user's own."""
    run = run_spec("idea", 1)
    load = replace(run.workload, data=f"{folder}/mine.py:load", model=f"{folder}/mine.py:net")
    return replace(run, workload=load, algorithm=AlgorithmChoice("idea", "idea", {}, f"{folder}/idea.py"))


def test_own_code_travels_with_what_it_imports_from_beside_it(tmp_path: Path) -> None:
    home = tmp_path / "home"
    (home / "parts").mkdir(parents=True)
    (home / "idea.py").write_text("import numpy\nfrom testbed.api import Algorithm\n")
    (home / "mine.py").write_text("from other import ANSWER\n\n\ndef load():\n    return ANSWER\n")
    (home / "other.py").write_text("import parts.deep\n\nANSWER = parts.deep.ANSWER\n")
    (home / "parts" / "__init__.py").touch()
    (home / "parts" / "deep.py").write_text("ANSWER = 42\n")
    (home / "secret.py").write_text("nobody imports this\n")
    run = own(home)
    lots = pack(run)
    assert {lot.name.rpartition("/")[2]: set(lot.files) for lot in lots} == {
        "idea.py": {"idea.py"},
        "mine.py:load": {"mine.py", "other.py", "parts/__init__.py", "parts/deep.py"},
        "mine.py:net": {"mine.py", "other.py", "parts/__init__.py", "parts/deep.py"},
    }
    home.rename(tmp_path / "gone")
    there = unpack(run, lots)
    assert Path(there.algorithm.file).read_text().startswith("import numpy")
    assert function_of(there.workload.data)() == 42
    assert unpack(run, lots) == there  # so what was made of it is found again


@pytest.mark.parametrize(("name", "file"), [("packed.mine", "mine.py"), ("packed", "__init__.py")])
def test_a_module_travels_with_its_package(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, file: str
) -> None:
    (tmp_path / "packed").mkdir()
    for one in ("__init__.py", "mine.py", "deep.py"):
        (tmp_path / "packed" / one).write_text(f"# {one}\n")
    monkeypatch.syspath_prepend(tmp_path)
    run = run_spec("ssgd", 1)
    [lot] = pack(replace(run, workload=replace(run.workload, data=f"{name}:load")))
    assert set(lot.files) == {"packed/__init__.py", "packed/mine.py", "packed/deep.py"}
    assert lot.files[f"packed/{file}"] == f"# {file}\n".encode()


def test_a_forecast_for_a_cluster_says_whose_times_it_tells(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    done = command(tmp_path, "run", "x.yaml", "--engine", "sim", "--dry-run", "--cluster", "tcp://127.0.0.1:1")
    assert done.returncode == 0 and "6 runs, about " in done.stdout
    assert done.stdout.endswith("that is on this machine; tcp://127.0.0.1:1 was not asked\n")


def test_runs_of_the_projects_own_have_no_luggage() -> None:
    run = run_spec("ssgd", 1)
    assert pack(run) == [] and unpack(run, []) == run


@pytest.mark.parametrize(
    ("there", "told"),
    [
        ({}, ""),
        ({"Python": "3.12.1"}, "Python is 3.12.1 there and 3.11.2 here; "),
        ({"torch": "missing"}, "torch is missing there and 2.13.0 here; "),
        ({"testbed/cli.py": "b"}, "testbed/cli.py is not the same there as here; "),
        ({"testbed/new.py": "c"}, "testbed/new.py is not the same there as here; "),
    ],
)
def test_the_first_difference_is_named(there: dict[str, str], told: str) -> None:
    here = {"Python": "3.11.2", "torch": "2.13.0", "testbed/cli.py": "a"}
    found = difference(here, {**here, **there})
    assert found.startswith(told) and bool(found) == bool(told)


def test_a_folder_lands_in_the_place_of_an_older_one(tmp_path: Path) -> None:
    run = run_spec("ssgd", 1)
    folder = RunFolder.of(tmp_path, run)
    folder.fail("interrupted")
    there = {"DONE": b"", "metrics.parquet": b"rows", "spec.yaml": b"as it was called there", "env.json": b"{}"}
    land(run, folder, there)
    assert {path.name for path in folder.path.iterdir()} == there.keys()
    assert folder.same_spec(run) and [path.name for path in folder.path.parent.iterdir()] == ["seed=1"]


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="there is one core for all")
def test_a_core_is_held_against_other_commands() -> None:
    ask = [
        sys.executable,
        "-c",
        "from testbed.engines.virtual.cpu_affinity import CoreLease; print(CoreLease([]).core)",
    ]

    def another_command() -> int:
        return int(subprocess.run(ask, capture_output=True, text=True, check=True).stdout)

    first, second, *_ = sorted(os.sched_getaffinity(0))
    lease = CoreLease([])
    assert (lease.core, another_command()) == (first, second)
    beside = CoreLease([lease.core])
    assert beside.core == second
    lease.release()
    assert another_command() == first
    beside.release()


@pytest.mark.parametrize(
    ("engine", "address", "told"),
    [
        ("live", "tcp://127.0.0.1:1", "results of the live engine depend on the machine"),
        ("sim", "somewhere", "--cluster somewhere: missing port number in address 'somewhere'; write it like tcp://"),
    ],
)
def test_what_cannot_go_to_a_cluster_is_refused(tmp_path: Path, engine: str, address: str, told: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    done = command(tmp_path, "run", "x.yaml", "--engine", engine, "--cluster", address)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith(told)
    assert not (tmp_path / "results").exists()
