"""Guest side of the cached goodput measurements."""

import json
from typing import Any

from testbed.engines.emulated.status import RESULTS_DIR, report_status
from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.probe import measure_goodput
from testbed.engines.mininet.shaping import apply_shaping
from testbed.engines.virtual.reproducibility import align_clock_and_rng
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise, serialise


def measure_goodputs(config: dict[str, Any]) -> None:
    """Build a network, measure the goodput between the given pairs of hosts, and write the results to a file."""
    plan = deserialise(Plan, config["plan"])
    align_clock_and_rng()
    raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)
    align_clock_and_rng()
    goodputs = []
    for source, target in config["pairs"]:
        report_status("probing")
        goodputs.append(measure_goodput(net, plan, source, target))
    (RESULTS_DIR / config["output"]).write_text(json.dumps(serialise(goodputs)))
