"""Tests of file lookups."""

import pytest

from testbed.paths import path_exists


def test_path_exists_raises_if_the_answer_is_unknown(tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert [path_exists(tmp_path / name) for name in ("file", "absent", "file/below")] == [True, False, False]
    with pytest.raises(OSError, match="symbolic links"):
        path_exists(tmp_path / "loop")
