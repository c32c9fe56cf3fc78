"""Whatever speeds and delays are, runs repeat to the last bit, and the dead are named or missed by nobody."""

from __future__ import annotations

import pytest

from testbed.api import PeerLost
from testbed.engines.sim.simulate import Deadlock
from testbed.spec.run import Failure
from tests.sim.uneven import NAMES, VARIANTS, go_on, run, steps


@pytest.mark.parametrize("name", [*NAMES, *VARIANTS])
def test_the_same_seed_gives_the_same_run(name: str) -> None:
    first, second = run(name, 5.0), run(name, 5.0)
    assert (first.messages, first.spans, first.notes) == (second.messages, second.spans, second.notes)
    assert [shot.model.tobytes() for shot in first.snapshots] == [shot.model.tobytes() for shot in second.snapshots]


@pytest.mark.parametrize("name", [*NAMES, *VARIANTS])
def test_everybody_goes_on_beside_a_slow_worker(name: str) -> None:
    go_on(name, 50)


@pytest.mark.parametrize("name", NAMES)
def test_a_dead_worker_is_named_or_missed_by_nobody(name: str) -> None:
    """What averages or waits for all says who is lost; what does not may go on without it."""
    try:
        left = run(name, 20.0, failures=(Failure("w3", 5.0),))
    except (PeerLost, Deadlock) as lost:
        assert "w3" in str(lost)
    else:
        steps(left, 19.0)
