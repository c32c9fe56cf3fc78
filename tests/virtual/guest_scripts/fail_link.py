"""Guest script that takes a link down during a transfer and reports RTTs, goodput and port counters."""

import json
import sys
import threading
import time
from pathlib import Path

from testbed.engines.mininet import probe
from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise


def main(path: str, a: str, b: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    source, target = plan.hosts[0].name, plan.hosts[-1].name
    raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)

    def measure_rtt() -> float | None:
        rtts = probe.measure_rtts(net, plan, 1)
        return next(rtt.measured for rtt in rtts if (rtt.source, rtt.target) == (source, target))

    result = {"before": measure_rtt()}
    cut = threading.Timer(2.0, net.configLinkStatus, (a, b, "down"))
    cut.start()
    start = time.monotonic()
    flow = probe.measure_goodput(net, plan, source, target, 40_000_000)
    result |= {"seconds": time.monotonic() - start, "goodput": flow.measured, "cut": measure_rtt()}
    result["bytes"] = {name: counters.bytes for name, counters in PortCounterReader(net, plan).read().items()}
    net.configLinkStatus(a, b, "up")
    time.sleep(2)
    result["healed"] = measure_rtt()
    net.stop()
    print(json.dumps(result))


main(*sys.argv[1:])
