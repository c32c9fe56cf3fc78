"""Tests for the description of network events in captions."""

from __future__ import annotations

import pytest

from testbed.analysis.text.events import describe_events
from testbed.network.dynamics import Event
from testbed.network.traffic import Traffic

LINKS = (("hub", "a"), ("hub", "b"))


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (Event("wandering", LINKS, {"start": 0, "period": 300, "least": 2, "most": 100}),
         "every 300 s another link 2\N{EN DASH}100x slower"),
        (Event("moment", LINKS[:1], {"at": 60, "lasts": 30, "slow": 20}),
         "from 60 s the link between hub and a 20x slower for 30 s"),
        (Event("moment", LINKS, {"at": 90, "delay": 0.2, "loss": 0.01}), "from 90 s 2 links with 200 ms and 1% loss"),
        (Event("moment", LINKS, {"at": 120, "loss": 1.0}), "from 120 s 2 links cut"),
        (Event("bursts", LINKS, {"every": 60, "last": 2, "loss": 0.2}), "bursts of 20% loss on 2 links"),
        (Event("daily", LINKS, {"day": 86400, "slow": 3}), "bandwidth down to 1/3 once a day on 2 links"),
        (Event("trace", LINKS, {}), "bandwidth from a trace on 2 links"),
    ],
)  # fmt: skip
def test_describes_event(event: Event, expected: str) -> None:
    assert describe_events([event]) == expected


def test_omits_packet_loss_that_was_not_simulated() -> None:
    bursts = Event("bursts", LINKS, {"every": 60, "last": 2, "loss": 0.2})
    slower = Event("moment", LINKS, {"at": 90, "slow": 2, "loss": 0.01})
    only_lossy, outage = (Event("moment", LINKS, {"at": 5, "lasts": 9, "loss": loss}) for loss in (0.01, 1.0))
    text = describe_events([bursts, slower, only_lossy, outage], ignored=["loss"])
    assert text == "from 90 s 2 links 2x slower; from 5 s 2 links cut for 9 s"


def test_truncates_events_and_lists_cross_traffic() -> None:
    outage = Event("moment", LINKS, {"at": 1, "loss": 1.0})
    text = describe_events([outage] * 5, [Traffic("a", "b", 1e6)])
    assert text == "; ".join(["from 1 s 2 links cut"] * 3 + ["2 more events", "cross traffic"])
    assert describe_events([outage] * 4).endswith("; 1 more event")
    assert describe_events([]) == ""
