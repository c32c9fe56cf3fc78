"""Short benchmark that measures network emulation throughput in a guest."""

import json
import os
import select
import time
from contextlib import closing
from pathlib import Path

from testbed.engines.virtual import bulk_transfer
from testbed.engines.virtual.guest import Guest
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan_network
from testbed.spec.serialisation import serialise

BOOT_TIMEOUT = 30.0
"""Seconds allowed for booting, which typically takes half a second."""
MAX_DURATION = 3.0
"""Maximum measurement time in seconds."""
MIN_DURATION = 1.0
"""Minimum measurement time in seconds."""
_POLL_INTERVAL = 0.01
_LINK = Channel(rate=1e9, delay=0.005)


class BenchmarkError(Exception):
    """The benchmark guest failed or stopped reporting."""


def measure_throughput(kernel: Path) -> float:
    """Measure the throughput between two hosts, in bytes per wall-clock second.

    Raises:
        BenchmarkError: If the guest fails.
    """
    sites = (Site("a", ("h1",)), Site("b", ("h2",)))
    network = Network("speed", sites, (Link("a", "b", _LINK, _LINK),), ("h1", "h2"))
    with closing(Guest("speed", kernel, core=min(os.sched_getaffinity(0)))) as guest:
        arguments = [json.dumps(serialise(plan_network(network, Tcp())))]
        config = {"results": str(guest.workdir), "script": bulk_transfer.__file__, "arguments": arguments}
        guest.boot("script", config, seed=1)
        return _measure(guest)


def _measure(guest: Guest) -> float:
    """Compute the throughput from the guest's progress reports."""
    start, sent_bytes = _wait_for_report(guest, time.monotonic() + BOOT_TIMEOUT)
    now, baseline = start, sent_bytes
    while now - start < MIN_DURATION:
        now, sent_bytes = _wait_for_report(guest, start + MAX_DURATION)
    return (sent_bytes - baseline) / (now - start)


def _wait_for_report(guest: Guest, deadline: float) -> tuple[float, int]:
    """Wait for the next report, and return its arrival time and total byte count."""
    pidfd = guest.open_pidfd()
    try:
        while time.monotonic() < deadline:
            exited = select.select([pidfd], [], [], _POLL_INTERVAL)[0]
            if reports := guest.read_status():
                if reports[-1]["state"] == "failed":
                    raise BenchmarkError(reports[-1]["reason"])
                return time.monotonic(), reports[-1]["bytes"]
            if exited:
                raise BenchmarkError(guest.tail(1) or guest.describe_exit())
    finally:
        os.close(pidfd)
    raise BenchmarkError(f"timed out without a report; last console line: {guest.tail(1) or 'none'}")
