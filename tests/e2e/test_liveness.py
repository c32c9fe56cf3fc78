"""Liveness tests: asynchronous algorithms must not deadlock over thousands of steps with random timing."""

import pytest

from tests.support.heterogeneous import assert_progress


@pytest.mark.parametrize(
    ("name", "num_steps"), [("adpsgd", 350), ("adpsgd on more edges", 350), ("prague", 350), ("prague at random", 1500)]
)
def test_no_deadlock_with_jitter_and_straggler(name: str, num_steps: int) -> None:
    """The slowest worker must complete `num_steps` steps."""
    assert_progress(name, num_steps)
