"""`testbed doctor` on machines that lack something: each is made for real, as far as this one lets it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from testbed.engines.host import dependencies, resources
from testbed.engines.virtual.capacity import max_workers

ROOT = Path(__file__).resolve().parents[3]
WITHOUT = [sys.executable, str(ROOT / "tests" / "unit" / "without_a_call.py")]
PTRACE, UNSHARE = "101", "272"


def doctor(*arguments: str, before: list[str] | None = None, **environment: str) -> subprocess.CompletedProcess[str]:
    """The command in a plain pipe, with no guest's kernel to be found unless `environment` names one."""
    return subprocess.run(
        [*(before or []), sys.executable, "-m", "testbed", "doctor", *arguments],
        cwd=ROOT, text=True, capture_output=True, timeout=60, check=False,
        env={**os.environ, "XDG_CACHE_HOME": "/nowhere", "TESTBED_KERNEL": "", **environment},
    )  # fmt: skip


def remedies(told: str) -> dict[str, str]:
    """By the first words of what is missing; each stands on the line below."""
    lines = [line.strip() for line in told.splitlines()]
    pairs = pairwise(lines)
    return {fault.partition(":")[0].partition(",")[0]: mend[3:] for fault, mend in pairs if mend.startswith("-> ")}


def test_without_a_kernel_the_default_engine_does_not_work() -> None:
    done = doctor()
    assert (done.returncode, done.stderr) == (1, "")
    assert done.stdout.startswith("virtual  does not work here")
    assert remedies(done.stdout)["the guests' kernel"] == "testbed kernel build"
    assert "\x1b" not in done.stdout


def test_the_exit_code_is_about_the_engine_that_was_named() -> None:
    assert doctor("sim").returncode == 0
    assert doctor("virtual").returncode == 1
    wrong = doctor("vitrual")
    assert wrong.returncode == 2
    assert 'did you mean "virtual"?' in " ".join(wrong.stderr.split())


def test_json_says_the_same() -> None:
    done = doctor("--json")
    told = json.loads(done.stdout)
    assert done.returncode == 1
    assert list(told["engines"]) == ["virtual", "sim", "live"]
    assert [told["engines"][name]["works"] for name in ("virtual", "sim")] == [False, True]
    needs = {need["what"]: need for need in told["engines"]["virtual"]["needs"]}
    assert needs["the guests' kernel"] == {
        "what": "the guests' kernel", "met": False, "found": "it is not built yet", "remedy": "testbed kernel build",
        "optional": False,
    }  # fmt: skip
    assert told["machine"]["cores"] == len(os.sched_getaffinity(0))


def test_a_program_that_is_no_kernel_is_found_out() -> None:
    told = doctor("virtual", TESTBED_KERNEL="/bin/true").stdout
    assert "true was built without CONFIG_" in told
    assert remedies(told)["the guests' kernel"] == "unset TESTBED_KERNEL"


def test_a_sandbox_without_ptrace() -> None:
    told = doctor("virtual", before=[*WITHOUT, PTRACE]).stdout
    assert "guest's kernel runs its processes: Operation not permitted" in told
    assert "ptrace" in remedies(told)
    assert "ptrace" not in remedies(doctor("virtual").stdout)


def test_a_user_who_may_not_make_networks() -> None:
    done = doctor("live", before=[*WITHOUT, UNSHARE])
    assert done.returncode == 1
    assert "the right to make networks: unshare failed: Operation not permitted" in done.stdout


def test_folders_that_no_program_runs_from(tmp_path: Path) -> None:
    """All that a guest's memory may lie in are mounted so, and the advice is a folder that is not."""
    if any(ROOT.is_relative_to(folder) for folder in ("/dev/shm", "/tmp")):
        pytest.skip("the project itself lies in such a folder")
    mounts = 'for folder in /dev/shm /tmp; do mount -t tmpfs -o noexec none $folder || exit 77; done; exec "$@"'
    alone = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", mounts, "sh"]
    if subprocess.run([*alone, "true"], capture_output=True, check=False).returncode:
        pytest.skip("no mount namespaces here")
    told = doctor("virtual", before=alone, HOME="/tmp", TMPDIR="/tmp").stdout
    assert "every temporary folder is mounted noexec" in told
    assert remedies(told)["a folder that programs can run from"] == "export TMPDIR=/var/tmp"


def test_packages_that_are_missing_or_old(monkeypatch: pytest.MonkeyPatch) -> None:
    wanted = ["numpy>=1.0", "rich>=999", "no-such-package", 'older; python_version < "3"', 'other; extra == "test"']
    monkeypatch.setattr(dependencies, "_wanted", lambda: wanted)
    need = dependencies.python_need()
    assert not need.met
    old, missing = need.found.split(", ")
    assert old.startswith("rich is ") and old.endswith(" and should be >=999")
    assert missing == "no-such-package is not installed"


def test_a_container_may_use_less_than_the_machine_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = resources.free_memory()
    assert whole is not None and whole > 50_000_000
    monkeypatch.setattr(resources, "_GROUP", tmp_path)
    (tmp_path / "memory.max").write_text("50000000\n")
    (tmp_path / "memory.current").write_text("20000000\n")
    assert resources.free_memory() == 30_000_000


def test_how_many_workers_memory_is_for() -> None:
    """A guest takes 512 MiB, and 48 MiB and eight models of 0.19 MiB for each participant, the server among them."""
    assert max_workers(10 * 2**30) == 195  # (10240 - 512) / 49.53 = 196.4
    assert max_workers(100 * 2**30) == 255  # there are 256 sites
