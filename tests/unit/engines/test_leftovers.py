"""What counts as left behind, and what does not; with real processes, locks and mounts."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from testbed.commands.clean import clean as remove_leftovers
from testbed.engines.emulated.workdirs import PrivateFolder, abandoned
from testbed.engines.host.cleanup import COMPUTING, SESSIONS, leftovers
from tests.support.orphans import clean

WAIT = "import sys; print(flush=True); sys.stdin.read()"
MAP = "import mmap, sys; file = open(sys.argv[2], 'r+b'); shared = mmap.mmap(file.fileno(), 0); file.close(); " + WAIT


@pytest.fixture(autouse=True)
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "temporary"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    return folder


@pytest.fixture
def start() -> Iterator[Callable[..., subprocess.Popen[bytes]]]:
    """Starts a Python program, waits for its first line, and ends it after the test."""
    started = []

    def program(text: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-c", text, *arguments]
        started.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert started[-1].stdout is not None and started[-1].stdout.readline() == b"\n"
        return started[-1]

    yield program
    for process in started:
        process.kill()
        process.communicate()


def left(private: PrivateFolder) -> Path:
    """The folder as the end of its process leaves it."""
    private._owner.close()
    return private.path


def abandoned_in(folder: Path) -> list[Path]:
    """Other folders for temporary files may hold what somebody's killed run has left there."""
    return [path for path in abandoned() if path.parent == folder]


def test_a_folder_is_left_behind_as_soon_as_nobody_holds_it(temporary: Path) -> None:
    held, dead = PrivateFolder(), left(PrivateFolder())
    (dead / "spool").mkdir()
    (dead / "spool" / "model").write_text("a model")
    (temporary / "wan-testbed-run-file").write_text("mine")
    assert abandoned_in(temporary) == [dead]
    assert clean(temporary) == (0, [f"removed the folder {dead}"])
    assert clean(temporary) == (0, [])
    assert sorted(temporary.iterdir()) == sorted([held.path, temporary / "wan-testbed-run-file"])
    held.remove()
    assert not held.path.exists()


def test_nothing_left_behind_is_said(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("testbed.commands.clean._leftovers", lambda: iter(()))
    remove_leftovers()
    assert capsys.readouterr().out == "nothing was left behind\n"


def test_a_folder_that_is_being_made_is_left_alone_for_a_while(temporary: Path) -> None:
    young, old = temporary / ".wan-testbed-run-young", temporary / ".wan-testbed-run-old"
    for folder in (young, old):
        folder.mkdir()
    os.utime(old, (0, 0))
    assert abandoned_in(temporary) == [old]


def test_a_link_to_somewhere_else_is_not_followed(temporary: Path, tmp_path: Path) -> None:
    (tmp_path / "thesis").mkdir()
    (temporary / "wan-testbed-run-trap").symlink_to(tmp_path / "thesis")
    dead = left(PrivateFolder())
    (dead / "inside").symlink_to(tmp_path / "thesis")
    (tmp_path / "thesis" / "chapter").write_text("one")
    assert clean(temporary) == (0, [f"removed the folder {dead}"])
    assert (tmp_path / "thesis" / "chapter").read_text() == "one"


def test_processes_are_ended_with_the_run_that_they_belong_to(start: Callable[..., subprocess.Popen[bytes]]) -> None:
    held, dying = PrivateFolder(), PrivateFolder()
    dead = dying.path
    for folder in (held.path, dead):
        (folder / "slots").write_bytes(bytes(4096))
        (folder / "order.json").write_text("{}")
    session, other_session = (start(WAIT, SESSIONS[1], str(path / "order.json")) for path in (dead, held.path))
    computing, other_computing = (start(MAP, COMPUTING, str(path / "slots")) for path in (dead, held.path))
    reader = start(WAIT, str(dead / "order.json"))  # a person who wants to know what happened
    left(dying)
    ours = [str(dead), *(f"process {one.pid} " for one in (session, other_session, computing, other_computing, reader))]
    found = [one for one in leftovers() if any(mark in one.what for mark in ours)]
    assert {one.what for one in found} == {
        f"process {session.pid} ({SESSIONS[1]})", f"process {computing.pid} ({COMPUTING})", f"the folder {dead}",
    }  # fmt: skip
    for one in found:
        one.remove()
    assert [session.wait(1), computing.wait(1)] == [-9, -9]
    assert [process.poll() for process in (other_session, other_computing, reader)] == [None, None, None]
    held.remove()


def test_what_is_mounted_in_a_folder_is_not_deleted(temporary: Path, tmp_path: Path) -> None:
    """In a namespace of mounts, which ordinary users can make as well."""
    dead = left(PrivateFolder())
    (dead / "place").mkdir()
    (tmp_path / "thesis").mkdir()
    (tmp_path / "thesis" / "chapter").write_text("one")
    script = f'mount --bind "{tmp_path}/thesis" "{dead}/place" && "{sys.executable}" -m testbed clean'
    own = ["unshare", "--user", "--map-root-user", "--mount"]
    if subprocess.run([*own, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this machine allows no namespaces of mounts")
    told = subprocess.run([*own, "sh", "-c", script], capture_output=True, text=True, check=False)
    assert told.returncode == 1
    stays = f"the folder {dead} cannot be removed: {dead}/place is mounted in it\n"
    stays += f"  -> umount {dead}/place && rm -r {dead}\n"
    assert stays in told.stdout
    assert (tmp_path / "thesis" / "chapter").read_text() == "one"
    assert clean(temporary) == (0, [f"removed the folder {dead}"])
