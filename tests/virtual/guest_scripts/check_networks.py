"""Guest script that builds networks, and checks each against its plan as a run does."""

import json
import sys
from pathlib import Path

from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.fidelity import measure_fidelity
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.run import FidelityConfig
from testbed.spec.serialisation import deserialise


def main(path: str) -> None:
    raise_network_limits()
    records = []
    for case in json.loads(Path(path).read_text()):
        built = deserialise(Plan, case["built"])
        net = build_network(built)
        apply_shaping(net, built)
        try:
            record, _ = measure_fidelity(net, deserialise(Plan, case["planned"]), FidelityConfig(), seed=1)
        except TimeoutError as error:
            record = {"degraded": [str(error)], "goodputs": []}
        records.append({key: record[key] for key in ("degraded", "goodputs")})
        net.stop()
    print(json.dumps(records))


main(*sys.argv[1:])
