"""Tests of a guest's console parsing and working directory, without booting it."""

from pathlib import Path

import pytest

from testbed.engines.virtual.guest import Guest
from testbed.system.workdirs import GuestPathError, validate_guest_paths


@pytest.fixture(autouse=True)
def temp_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    return tmp_path


def test_reads_only_complete_status_lines() -> None:
    guest = Guest("test", Path("kernel"))
    guest.console_log.write_bytes(b'{"loss": 1.0}\nKernel noise {"a": 1}\nstage: {"state": "booted"}\nstage: {"sta')
    assert guest.read_status() == [{"state": "booted"}]
    with guest.console_log.open("ab") as console:
        console.write(b'te": "built"}\n')
    assert guest.read_status() == [{"state": "built"}]
    guest.close()
    assert not guest.workdir.exists()


def test_rejects_path_with_space(tmp_path: Path) -> None:
    with pytest.raises(GuestPathError, match="my kernel"):
        validate_guest_paths(tmp_path / "my kernel")
