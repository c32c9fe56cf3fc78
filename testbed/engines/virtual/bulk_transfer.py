"""Guest side of the throughput benchmark: repeated bulk transfers between two hosts."""

from __future__ import annotations

import json
import sys
from itertools import count

from testbed.emulation.build import build, widen_tcp_memory
from testbed.emulation.probe import goodput
from testbed.emulation.shaping import shape
from testbed.engines.emulated.status import say
from testbed.network.plan import Plan
from testbed.spec.serialisation import from_plain

SIZE = 20_000_000
"""Bytes per transfer, which take about 0.1 s on a typical machine."""


def main(plan_json: str) -> None:
    """Send data between the two hosts of a network plan and report progress, until killed."""
    plan = from_plain(Plan, json.loads(plan_json))
    widen_tcp_memory()
    net = build(plan)
    shape(net, plan)
    source, target = (host.name for host in plan.hosts)
    for index in count():
        say("sent", bytes=index * SIZE)
        goodput(net, plan, source, target, SIZE)


if __name__ == "__main__":
    main(*sys.argv[1:])
