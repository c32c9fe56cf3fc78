"""Tests of the shared directory for compiled operators."""

from pathlib import Path

import pytest

from testbed.engines.programs.extension_cache import get_extension_dir, use_extension_dir


def test_removes_only_abandoned_locks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    lock = get_extension_dir() / "cpu_adam" / "lock"
    with use_extension_dir():
        lock.parent.mkdir()
        lock.touch()
        with use_extension_dir():
            assert lock.exists()
    with use_extension_dir():
        assert not lock.exists()
