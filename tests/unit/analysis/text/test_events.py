"""Tests for the description of network events."""

import pytest

from testbed.analysis.text.phrases.settings import state_changes
from testbed.network.dynamics import Event
from testbed.network.traffic import Traffic

LINKS = (("hub", "a"), ("hub", "b"))


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (Event("wandering", LINKS, {"start": 0, "period": 300, "least": 2, "most": 100}),
         "another link becomes 2\N{EN DASH}100x slower every 300 s"),
        (Event("moment", LINKS[:1], {"at": 60, "lasts": 30, "slow": 20}),
         "the link between hub and a is set to a slowdown factor of 20 at 60 s for 30 s"),
        (Event("moment", LINKS, {"at": 90, "delay": 0.2, "loss": 0.01}),
         "2 links are set to a delay of 200 ms and a packet loss of 1% at 90 s"),
        (Event("moment", LINKS, {"at": 120, "loss": 1.0}), "2 links are cut at 120 s"),
        (Event("bursts", LINKS, {"every": 60, "last": 2, "loss": 0.2}), "bursts of 20% loss occur on 2 links"),
        (Event("daily", LINKS, {"day": 86400, "slow": 3}),
         "the bandwidth of 2 links falls by a factor of 3 once a day"),
        (Event("trace", LINKS, {}), "a trace sets the bandwidth of 2 links"),
    ],
)  # fmt: skip
def test_describes_event(event: Event, expected: str) -> None:
    assert state_changes([event]) == [expected]


def test_omits_packet_loss_that_was_not_simulated() -> None:
    bursts = Event("bursts", LINKS, {"every": 60, "last": 2, "loss": 0.2})
    slower = Event("moment", LINKS, {"at": 90, "slow": 2, "loss": 0.01})
    only_lossy, outage = (Event("moment", LINKS, {"at": 5, "lasts": 9, "loss": loss}) for loss in (0.01, 1.0))
    clauses = state_changes([bursts, slower, only_lossy, outage], ignored=["loss"])
    assert clauses == ["2 links are set to a slowdown factor of 2 at 90 s", "2 links are cut at 5 s for 9 s"]


def test_truncates_events_and_lists_cross_traffic() -> None:
    outage = Event("moment", LINKS, {"at": 1, "loss": 1.0})
    clauses = state_changes([outage] * 5, [Traffic("a", "b", 1e6)])
    assert clauses == ["2 links are cut at 1 s"] * 3 + [
        "the network has 2 more events",
        "the network also carries cross traffic",
    ]
    assert state_changes([outage] * 4)[-1] == "the network has 1 more event"
    assert state_changes([]) == []
