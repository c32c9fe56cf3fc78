"""Determinism, liveness and failure handling of every algorithm under heterogeneous conditions."""

import pytest

from testbed.spec.run import Failure
from tests.support.heterogeneous import NAMES, VARIANTS, assert_progress, count_steps, run

pytestmark = pytest.mark.exhaustive


@pytest.mark.parametrize("name", [*NAMES, *VARIANTS])
def test_runs_are_deterministic(name: str) -> None:
    first, second = run(name, 5.0), run(name, 5.0)
    assert (first.messages, first.spans, first.notes) == (second.messages, second.spans, second.notes)
    assert [snapshot.model.tobytes() for snapshot in first.snapshots] == [
        snapshot.model.tobytes() for snapshot in second.snapshots
    ]


@pytest.mark.parametrize("name", [name for name in (*NAMES, *VARIANTS) if name != "centralised"])
def test_all_workers_progress_despite_straggler(name: str) -> None:
    assert_progress(name, 50)


@pytest.mark.parametrize("name", NAMES)
def test_worker_failure_is_reported_or_tolerated(name: str) -> None:
    """An algorithm must either continue without the worker, or stall after it has learnt of the loss."""
    result = run(name, 20.0, failures=(Failure("w3", 5.0),))
    if "w3" not in {note["peer"] for note in result.notes if note["name"] == "stalled"}:
        last_step = max(span["end"] for span in result.spans if span["phase"] == "compute")
        if last_step < 19.0:  # blocked in a receive from any sender
            assert "w3" in {note["peer"] for note in result.notes if note["name"] == "peer_lost"}
        else:
            count_steps(result, 19.0)
