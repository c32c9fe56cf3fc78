"""The host's side of a guest without booting one: its console and its private folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.engines.emulated.workdirs import NoPlaceForGuests, refuse_spaces
from testbed.engines.virtual.guest import Guest


@pytest.fixture(autouse=True)
def own_temporary_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    return tmp_path


def test_only_what_init_says_is_heard() -> None:
    guest = Guest("test", Path("kernel"))
    guest.console.write_bytes(b'{"loss": 1.0}\nKernel noise {"a": 1}\nstage: {"state": "booted"}\nstage: {"sta')
    assert guest.lines() == [{"state": "booted"}]
    with guest.console.open("ab") as console:
        console.write(b'te": "built"}\n')
    assert guest.lines() == [{"state": "built"}]
    guest.close()
    assert not guest.folder.exists()


def test_a_space_in_a_path_is_refused_with_the_path(tmp_path: Path) -> None:
    with pytest.raises(NoPlaceForGuests, match="my kernel"):
        refuse_spaces(tmp_path / "my kernel")
