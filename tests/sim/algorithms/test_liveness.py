"""Determinism, liveness and failure handling of every algorithm under heterogeneous conditions."""

from __future__ import annotations

import pytest

from testbed.api import PeerLostError
from testbed.engines.sim.simulate import DeadlockError
from testbed.spec.run import Failure
from tests.support.heterogeneous import NAMES, VARIANTS, assert_progress, count_steps, run


@pytest.mark.parametrize("name", [*NAMES, *VARIANTS])
def test_runs_are_deterministic(name: str) -> None:
    first, second = run(name, 5.0), run(name, 5.0)
    assert (first.messages, first.spans, first.notes) == (second.messages, second.spans, second.notes)
    assert [snapshot.model.tobytes() for snapshot in first.snapshots] == [
        snapshot.model.tobytes() for snapshot in second.snapshots
    ]


@pytest.mark.parametrize("name", [*NAMES, *VARIANTS])
def test_all_workers_progress_despite_straggler(name: str) -> None:
    assert_progress(name, 50)


@pytest.mark.parametrize("name", NAMES)
def test_worker_failure_is_reported_or_tolerated(name: str) -> None:
    """An algorithm must either fail with the name of the lost worker or continue without it."""
    try:
        result = run(name, 20.0, failures=(Failure("w3", 5.0),))
    except (PeerLostError, DeadlockError) as error:
        assert "w3" in str(error)
    else:
        count_steps(result, 19.0)
