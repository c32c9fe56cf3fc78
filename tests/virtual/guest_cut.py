"""In the guest: send from the first host to the last, cut the first link on the way, print what became of it."""

from __future__ import annotations

import json
import sys
import threading
import time
from pathlib import Path

from testbed.emulation import probe
from testbed.emulation.build import build, widen_tcp_memory
from testbed.emulation.shaping import port_counters, shape
from testbed.network.plan import Plan
from testbed.spec.serialisation import from_plain


def main(path: str, a: str, b: str) -> None:
    plan = from_plain(Plan, json.loads(Path(path).read_text()))
    source, target = plan.hosts[0].name, plan.hosts[-1].name
    widen_tcp_memory()
    net = build(plan)
    shape(net, plan)

    def trip() -> float | None:
        found = probe.round_trips(net, plan, 1)
        return next(one.measured for one in found if (one.source, one.target) == (source, target))

    result = {"before": trip()}
    cut = threading.Timer(2.0, net.configLinkStatus, (a, b, "down"))
    cut.start()
    begin = time.monotonic()
    flow = probe.goodput(net, plan, source, target, 40_000_000)
    result |= {"seconds": time.monotonic() - begin, "goodput": flow.measured, "cut": trip()}
    result["bytes"] = {name: found.bytes for name, found in port_counters(net, plan).items()}
    net.configLinkStatus(a, b, "up")
    time.sleep(2)
    result["healed"] = trip()
    net.stop()
    print(json.dumps(result))


main(*sys.argv[1:])
