"""The start of a user's OpenFlow controller before training."""

from functools import partial
from itertools import combinations
from pathlib import Path
from typing import Any

from testbed.engines.emulated.status import report_status
from testbed.spec.run import RunSpec


def start_user_controller(net: Any, run: RunSpec, run_dir: Path) -> None:
    """Start the network's controller, and wait until it connects the run's hosts. A later crash or storm fails the run.

    Raises:
        ControllerError: If the controller does not start, leaves hosts unreachable, or replaces a port's shaping.
    """
    net.fabric.start_controller(run_dir, run.seed, lambda reason: report_status("failed", reason=reason))
    net.fabric.require_reachable(net, _list_pairs(run), partial(report_status, "probing"))
    net.fabric.require_shaping(net)


def _list_pairs(run: RunSpec) -> list[tuple[str, str]]:
    """Return the pairs of hosts that train or exchange background traffic.

    They start with a ring, so that every host sends early on. Some controllers reach only hosts that they have heard.
    """
    network = run.network
    used = {network.server, *network.workers, *(host for role in network.roles for host in role.hosts)}
    hosts = [host for host in network.hosts if host in used]
    pairs = list(zip(hosts, [*hosts[1:], hosts[0]], strict=True))
    for flow in run.traffic:
        pairs += [(flow.source, flow.target), (flow.target, flow.source)]
    pairs += combinations(hosts, 2)
    return [(source, target) for source, target in dict.fromkeys(pairs) if source != target]
