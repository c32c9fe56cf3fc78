"""Tests for the personal accuracy on the virtual engine."""

import pytest

from tests.support.personal import check_against_plain_loop, make_personal_run
from tests.support.small_runs import run_virtual


@pytest.mark.slow
def test_score_is_that_of_a_plain_loop(kernel, tmp_path):
    run = make_personal_run(tmp_path, "virtual")
    run_virtual(kernel, tmp_path, [run])
    check_against_plain_loop(run, tmp_path)
