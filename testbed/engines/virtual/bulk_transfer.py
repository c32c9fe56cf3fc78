"""Guest side of the throughput benchmark: repeated bulk transfers between two hosts."""

import json
import sys
from itertools import count

from testbed.engines.emulated.status import report_status
from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.probe import measure_goodput
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

TRANSFER_SIZE = 20_000_000
"""Transfer size in bytes."""


def main(plan_json: str) -> None:
    """Send data between the two hosts of a network plan and report progress, until killed."""
    plan = deserialise(Plan, json.loads(plan_json))
    raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)
    source, target = (host.name for host in plan.hosts)
    for index in count():
        report_status("sent", bytes=index * TRANSFER_SIZE)
        measure_goodput(net, plan, source, target, TRANSFER_SIZE)


if __name__ == "__main__":
    main(*sys.argv[1:])
