"""Tests of the simulator with a TMPDIR that is too long for Unix sockets."""

import pytest

from tests.support.long_temp_dir import assert_runs_with_long_temp_dir

pytestmark = pytest.mark.exhaustive


@pytest.mark.parametrize("length", [76, 200])  # the fork server appends 32 bytes, and the limit is 107
def test_runs_with_long_temp_dir(tmp_path, length):
    assert_runs_with_long_temp_dir(tmp_path, "sim", length)
