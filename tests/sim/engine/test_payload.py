"""Tests of each algorithm's payload size in simulation."""

import pytest

from tests.sim.algorithms.test_liveness import NAMES, run
from tests.support.expected_traffic import assert_expected_traffic
from tests.support.marks import mark_exhaustive


@pytest.mark.parametrize("name", mark_exhaustive(NAMES))
def test_payload_matches_expected_size(name: str) -> None:
    result = run(name, 10.0, speeds=(1.0, 1.1, 1.3, 1.7, 2.0, 2.1, 3.0, 4.0))
    assert_expected_traffic(name, result.messages, result.notes, 4 * 650, 8)


def test_default_rule_requires_every_worker_to_communicate() -> None:
    messages = run("ssgd", 1.0, speeds=(1.0, 1.0)).messages
    assert_expected_traffic("unlisted", messages, [], 4 * 650, 2)
    with pytest.raises(AssertionError):
        assert_expected_traffic("unlisted", [row for row in messages if row["source"] != "w2"], [], 4 * 650, 2)
