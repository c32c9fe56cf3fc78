"""In the guest: bulk transfers between two hosts until the guest is killed, with reports of how much has arrived."""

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
"""bytes of a transfer; a tenth of a second on a usual machine."""


def main(order: str) -> None:
    """Send between the two hosts of the plan that `order` holds as JSON."""
    plan = from_plain(Plan, json.loads(order))
    widen_tcp_memory()
    net = build(plan)
    shape(net, plan)
    source, target = (host.name for host in plan.hosts)
    for number in count():
        say("sent", bytes=number * SIZE)
        goodput(net, plan, source, target, SIZE)


if __name__ == "__main__":
    main(*sys.argv[1:])
