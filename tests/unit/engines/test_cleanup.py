"""Tests of orphan detection and removal, with real processes, locks and mounts."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from testbed.commands.clean import clean as clean_command
from testbed.engines.cleanup import COMPUTE_MODULE, SESSION_MODULES, find_orphans
from testbed.system.workdirs import WorkDir, find_orphaned_workdirs
from tests.support.orphans import clean
from tests.support.timeout import TIMEOUT

WAIT = "import sys; print(flush=True); sys.stdin.read()"
MAP = "import mmap, sys; file = open(sys.argv[2], 'r+b'); shared = mmap.mmap(file.fileno(), 0); file.close(); " + WAIT


@pytest.fixture(autouse=True)
def temp_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = tmp_path / "temporary"
    root.mkdir()
    monkeypatch.setenv("TMPDIR", str(root))
    return root


@pytest.fixture
def start() -> Iterator[Callable[..., subprocess.Popen[bytes]]]:
    """A function that starts a Python process and waits for its first line. Processes are killed on teardown."""
    processes = []

    def spawn(text: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-c", text, *arguments]
        processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert processes[-1].stdout is not None and processes[-1].stdout.readline() == b"\n"
        return processes[-1]

    yield spawn
    for process in processes:
        process.kill()
        process.communicate()


def abandon(workdir: WorkDir) -> Path:
    """Release a directory's lock, as if its owner had died, and return its path."""
    workdir._owner.close()
    return workdir.path


def list_orphans(root: Path) -> list[Path]:
    """Return the orphans in `folder`, ignoring those of unrelated runs in other temporary directories."""
    return [path for path in find_orphaned_workdirs() if path.parent == root]


@pytest.mark.slow
def test_removes_only_unlocked_directories(temp_root: Path) -> None:
    active, dead = WorkDir(), abandon(WorkDir())
    (dead / "spool").mkdir()
    (dead / "spool" / "model").write_text("a model")
    (temp_root / "wan-testbed-run-file").write_text("mine")
    assert list_orphans(temp_root) == [dead]
    assert clean(temp_root) == (0, [f"removed directory {dead}"])
    assert clean(temp_root) == (0, [])
    assert sorted(temp_root.iterdir()) == sorted([active.path, temp_root / "wan-testbed-run-file"])
    active.remove()
    assert not active.path.exists()


def test_reports_when_there_are_no_orphans(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("testbed.commands.clean._find_orphans", lambda: iter(()))
    clean_command()
    assert capsys.readouterr().out == "nothing to clean up\n"


def test_spares_directory_being_created(temp_root: Path) -> None:
    recent, old = temp_root / ".wan-testbed-run-young", temp_root / ".wan-testbed-run-old"
    for root in (recent, old):
        root.mkdir()
    os.utime(old, (0, 0))
    assert list_orphans(temp_root) == [old]


def test_does_not_follow_symlinks(temp_root: Path, tmp_path: Path) -> None:
    (tmp_path / "thesis").mkdir()
    (temp_root / "wan-testbed-run-trap").symlink_to(tmp_path / "thesis")
    dead = abandon(WorkDir())
    (dead / "inside").symlink_to(tmp_path / "thesis")
    (tmp_path / "thesis" / "chapter").write_text("one")
    assert clean(temp_root) == (0, [f"removed directory {dead}"])
    assert (tmp_path / "thesis" / "chapter").read_text() == "one"


def test_kills_only_processes_of_orphaned_runs(start: Callable[..., subprocess.Popen[bytes]]) -> None:
    active, dying = WorkDir(), WorkDir()
    dead = dying.path
    for root in (active.path, dead):
        (root / "slots").write_bytes(bytes(4096))
        (root / "launch.json").write_text("{}")
    session, other_session = (
        start(WAIT, SESSION_MODULES[1], str(path / "launch.json")) for path in (dead, active.path)
    )
    compute, other_compute = (start(MAP, COMPUTE_MODULE, str(path / "slots")) for path in (dead, active.path))
    reader = start(WAIT, str(dead / "launch.json"))  # unrelated process, such as a pager
    abandon(dying)
    ids = [str(dead), *(f"process {item.pid} " for item in (session, other_session, compute, other_compute, reader))]
    orphans = [item for item in find_orphans() if any(mark in item.description for mark in ids)]
    processes = {f"process {session.pid} ({SESSION_MODULES[1]})", f"process {compute.pid} ({COMPUTE_MODULE})"}
    assert {item.description for item in orphans} == {*processes, f"directory {dead}"}
    for item in orphans:
        item.remove()
    assert [session.wait(TIMEOUT), compute.wait(TIMEOUT)] == [-9, -9]
    assert [process.poll() for process in (other_session, other_compute, reader)] == [None, None, None]
    active.remove()


@pytest.mark.slow
def test_does_not_delete_mounted_directories(temp_root: Path, tmp_path: Path) -> None:
    """The mount is made in an unprivileged mount namespace."""
    dead = abandon(WorkDir())
    (dead / "place").mkdir()
    (tmp_path / "thesis").mkdir()
    (tmp_path / "thesis" / "chapter").write_text("one")
    script = f'mount --bind "{tmp_path}/thesis" "{dead}/place" && "{sys.executable}" -m testbed clean'
    unshare = ["unshare", "--user", "--map-root-user", "--mount"]
    if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode:
        pytest.skip("mount namespaces are unavailable")
    result = subprocess.run([*unshare, "sh", "-c", script], capture_output=True, text=True, check=False)
    assert result.returncode == 1
    expected = f"directory {dead} cannot be removed: directory contains mount point {dead}/place\n"
    expected += f"  -> umount {dead}/place && rm -r {dead}\n"
    assert expected in result.stdout
    assert (tmp_path / "thesis" / "chapter").read_text() == "one"
    assert clean(temp_root) == (0, [f"removed directory {dead}"])
