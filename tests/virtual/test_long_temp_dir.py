"""Tests of the virtual engine with a TMPDIR that is too long for Unix sockets."""

import pytest

from tests.support.long_temp_dir import assert_runs_with_long_temp_dir

pytestmark = pytest.mark.exhaustive


@pytest.mark.usefixtures("kernel")
def test_runs_with_long_temp_dir(tmp_path):
    assert_runs_with_long_temp_dir(tmp_path, "virtual", 200)
