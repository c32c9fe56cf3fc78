"""Tests of advisory file locks."""

from pathlib import Path

import pytest

from testbed.locks import lock_file


def test_lock_is_exclusive_until_closed(tmp_path: Path) -> None:
    with lock_file(tmp_path / "lock"), pytest.raises(BlockingIOError):
        lock_file(tmp_path / "lock", blocking=False)
    lock_file(tmp_path / "lock", blocking=False).close()
