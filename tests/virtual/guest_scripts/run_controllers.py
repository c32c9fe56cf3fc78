"""Start the controller of each plan, and print its failures, its log and the RTTs between the hosts."""

import json
import sys
import tempfile
import time
from itertools import permutations
from pathlib import Path

from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.probe import measure_rtts
from testbed.engines.mininet.sdn.user_fabric import ControllerError
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise


def run(plan):
    directory = Path(tempfile.mkdtemp(dir="/run"))
    failure = directory / "failure"

    def stop_on_failure():
        if failure.exists():
            raise ControllerError(failure.read_text())

    net = build_network(plan)
    apply_shaping(net, plan)
    result = {"error": None}
    try:
        net.fabric.start_controller(directory, 1, failure.write_text)
        net.fabric.require_reachable(net, list(permutations([host.name for host in plan.hosts], 2)), stop_on_failure)
        result["rtts"] = {f"{rtt.source}>{rtt.target}": rtt.measured for rtt in measure_rtts(net, plan, min_samples=3)}
        time.sleep(12)
        stop_on_failure()
    except ControllerError as error:
        result["error"] = str(error)
    net.stop()
    return result | {path.name: path.read_text() for path in directory.iterdir()}


plans = {Path(file).parent.name: deserialise(Plan, json.loads(Path(file).read_text())) for file in sys.argv[1:]}
print(json.dumps({name: run(plan) for name, plan in plans.items()}))
