"""Guest script that builds a network and reports its RTTs, goodputs and port counters."""

import json
import sys
import time
from pathlib import Path

from testbed.engines.mininet import probe
from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise, serialise


def main(path: str, samples: str = "30", size: str = "0") -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)
    trips = probe.measure_rtts(net, plan, int(samples))
    flows = tuple(
        probe.measure_goodput(net, plan, e.source, e.target, int(size) or None)
        for e in probe.select_bottleneck_pairs(plan)
    )
    result = {
        "trips": serialise(trips),
        "flows": serialise(flows),
        "disagreements": [str(mismatch) for mismatch in probe.find_mismatches(trips, flows)],
        "counters": {name: serialise(counters) for name, counters in PortCounterReader(net, plan).read().items()},
        "until": time.monotonic(),
    }
    net.stop()
    print(json.dumps(result))


main(*sys.argv[1:])
