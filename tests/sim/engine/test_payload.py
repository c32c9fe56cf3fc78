"""Bytes of every algorithm, on the simulated network."""

from __future__ import annotations

import pytest

from tests.sim.algorithms.test_liveness import NAMES, run
from tests.sim.payload import refuse_other_payload


@pytest.mark.parametrize("name", NAMES)
def test_payload_is_that_of_the_table(name: str) -> None:
    left = run(name, 10.0, speeds=(1.0, 1.1, 1.3, 1.7, 2.0, 2.1, 3.0, 4.0))
    refuse_other_payload(name, left.messages, left.notes, 4 * 650, 8)
