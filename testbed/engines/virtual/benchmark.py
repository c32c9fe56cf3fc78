"""How much emulated traffic a guest carries on this machine, measured with a real one in a few seconds."""

from __future__ import annotations

import json
import os
import select
import time
from pathlib import Path

from testbed.engines.virtual import bulk_transfer
from testbed.engines.virtual.guest import Guest
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan
from testbed.spec.serialisation import to_plain

TIMEOUT = 30.0
"""seconds for a guest to boot; half of one is usual."""
LIMIT = 3.0
"""seconds for transfers at most."""
ENOUGH = 1.0
"""seconds of transfers that are enough for a measurement."""
_PAUSE = 0.01
_LINK = Channel(rate=1e9, delay=0.005)


class NoGuest(Exception):
    """The guest did not get to send anything; the message says why, or ends with its last console line."""


def speed(kernel: Path) -> float:
    """Return the bytes that one host sends to another per second of wall-clock time. NoGuest if the guest fails."""
    sites = (Site("a", ("h1",)), Site("b", ("h2",)))
    network = Network("speed", sites, (Link("a", "b", _LINK, _LINK),), ("h1", "h2"))
    guest = Guest("speed", kernel, core=min(os.sched_getaffinity(0)))
    try:
        arguments = [json.dumps(to_plain(plan(network, Tcp())))]
        order = {"results": str(guest.folder), "script": bulk_transfer.__file__, "arguments": arguments}
        guest.boot("script", order, seed=1)
        return _follow(guest)
    finally:
        guest.close()


def _follow(guest: Guest) -> float:
    """Return bytes per second, from the first report on traffic to the last one that there is time for."""
    began, sent = _next(guest, time.monotonic() + TIMEOUT)
    now, first = began, sent
    while now - began < ENOUGH:
        now, sent = _next(guest, began + LIMIT)
    return (sent - first) / (now - began)


def _next(guest: Guest, deadline: float) -> tuple[float, int]:
    """Wait for the guest's next report; return when it came, and how many bytes had arrived by then."""
    pidfd = guest.pidfd()
    try:
        while time.monotonic() < deadline:
            ended = select.select([pidfd], [], [], _PAUSE)[0]
            if reports := guest.lines():
                if reports[-1]["state"] == "failed":
                    raise NoGuest(reports[-1]["reason"])
                return time.monotonic(), reports[-1]["bytes"]
            if ended:
                raise NoGuest(guest.tail(1) or guest.exit_reason())
    finally:
        os.close(pidfd)
    raise NoGuest(f"timed out without a report; last console line: {guest.tail(1) or 'none'}")
