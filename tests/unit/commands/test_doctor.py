"""Tests for `testbed doctor`. Missing requirements are reproduced for real where the host permits."""

import json
import os
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from testbed.engines.virtual.capacity import get_max_workers
from testbed.system import dependencies, resources
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

ROOT = Path(__file__).resolve().parents[3]
BLOCK_SYSCALL = [sys.executable, str(ROOT / "tests" / "support" / "block_syscall.py")]
PTRACE, UNSHARE = "101", "272"


def run_doctor(
    *arguments: str, wrapper: list[str] | None = None, **environment: str
) -> subprocess.CompletedProcess[str]:
    """Run `testbed doctor` without a terminal, and without a guest kernel unless `environment` sets one."""
    return subprocess.run(
        [*(wrapper or []), sys.executable, "-m", "testbed", "doctor", *arguments],
        cwd=ROOT, text=True, capture_output=True, timeout=TIMEOUT, check=False,
        env={**os.environ, "XDG_CACHE_HOME": "/nowhere", "TESTBED_KERNEL": "", **environment},
    )  # fmt: skip


def parse_hints(output: str) -> dict[str, str]:
    """Map the name of each failed check to the hint on the following line."""
    lines = [line.strip() for line in output.splitlines()]
    pairs = pairwise(lines)
    return {error.partition(":")[0].partition(",")[0]: hint[3:] for error, hint in pairs if hint.startswith("-> ")}


def test_default_engine_is_unavailable_without_kernel() -> None:
    result = run_doctor()
    assert (result.returncode, result.stderr) == (1, "")
    assert result.stdout.startswith("virtual  unavailable")
    assert parse_hints(result.stdout)["guest kernel"] == "testbed kernel build"
    assert "\x1b" not in result.stdout


def test_exit_code_reflects_requested_engine() -> None:
    assert run_doctor("sim").returncode == 0
    assert run_doctor("virtual").returncode == 1
    typo = run_doctor("vitrual")
    assert typo.returncode == 2
    assert 'did you mean "virtual"?' in " ".join(typo.stderr.split())


def test_json_output() -> None:
    result = run_doctor("--json")
    output = json.loads(result.stdout)
    assert result.returncode == 1
    assert list(output["engines"]) == ["virtual", "sim", "live"]
    assert [output["engines"][name]["works"] for name in ("virtual", "sim")] == [False, True]
    checks = {check["what"]: check for check in output["engines"]["virtual"]["needs"]}
    assert checks["guest kernel"] == {
        "what": "guest kernel", "met": False, "found": "not built yet", "remedy": "testbed kernel build",
        "optional": False,
    }  # fmt: skip
    assert output["machine"]["cores"] == len(os.sched_getaffinity(0))


def test_detects_invalid_kernel() -> None:
    output = run_doctor("virtual", TESTBED_KERNEL="/bin/true").stdout
    assert "true was built without CONFIG_" in output
    assert parse_hints(output)["guest kernel"] == "unset TESTBED_KERNEL"


def test_detects_blocked_ptrace() -> None:
    output = run_doctor("virtual", wrapper=[*BLOCK_SYSCALL, PTRACE]).stdout
    assert "for running guest processes: Operation not permitted" in output
    assert "ptrace" in parse_hints(output)
    assert "ptrace" not in parse_hints(run_doctor("virtual").stdout)


def test_detects_blocked_network_namespaces() -> None:
    result = run_doctor("live", wrapper=[*BLOCK_SYSCALL, UNSHARE])
    assert result.returncode == 1
    assert "permission to create networks: unshare failed: Operation not permitted" in result.stdout


def test_detects_noexec_temporary_directories(tmp_path: Path) -> None:
    """With every candidate directory for guest memory mounted noexec, the hint names one that is not."""
    if any(ROOT.is_relative_to(folder) for folder in ("/dev/shm", "/tmp")):
        pytest.skip("the checkout is in a temporary directory")
    mounts = 'for folder in /dev/shm /tmp; do mount -t tmpfs -o noexec none $folder || exit 77; done; exec "$@"'
    unshare = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", mounts, "sh"]
    if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode:
        pytest.skip("mount namespaces are unavailable")
    output = run_doctor("virtual", wrapper=unshare, HOME="/tmp", TMPDIR="/tmp").stdout
    assert "every temporary directory is mounted noexec" in output
    assert parse_hints(output)["executable temporary directory"] == "export TMPDIR=/var/tmp"


def test_detects_missing_and_outdated_packages(monkeypatch: pytest.MonkeyPatch) -> None:
    requirements = [
        "numpy>=1.0",
        "rich>=999",
        "no-such-package",
        'older; python_version < "3"',
        'other; extra == "test"',
    ]
    monkeypatch.setattr(dependencies, "_read_requirements", lambda: requirements)
    check = dependencies.check_python()
    assert not check.passed
    old, missing = check.detail.split(", ")
    assert old.startswith("rich ") and old.endswith(" does not satisfy >=999")
    assert missing == "no-such-package is not installed"


def test_free_memory_respects_cgroup_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host_memory = resources.get_free_memory()
    assert host_memory is not None and host_memory > 50_000_000
    monkeypatch.setattr(resources, "_CGROUP", tmp_path)
    (tmp_path / "memory.max").write_text("50000000\n")
    (tmp_path / "memory.current").write_text("20000000\n")
    assert resources.get_free_memory() == 30_000_000


def test_max_workers_for_memory() -> None:
    """A guest needs 512 MiB, plus 48 MiB and eight 0.19 MiB models per node, including the server."""
    assert get_max_workers(10 * 2**30) == 195  # (10240 - 512) / 49.53 = 196.4
    assert get_max_workers(100 * 2**30) == 255  # limited to 256 sites
