"""The `network.ecmp` key: equal-cost multipath routing.

The lowest `connection_bandwidth` of the equal paths applies to all of them. The paths of a connection differ by seed,
engine and algorithm. The analysis does not know them, so it names no bottleneck link.
"""

from dataclasses import replace

from testbed.network.model import Network
from testbed.spec.parsing.diagnostics import field_error


def with_ecmp(network: Network, ecmp: bool) -> Network:
    """Return the network with routers that spread flows over equally short paths, if `ecmp` is set.

    Raises:
        ValidationError: If the network has switches instead of routers.
    """
    if not ecmp:
        return network
    if network.forwarding == "sdn":
        key = "controller" if network.controller else "forwarding: sdn"
        raise field_error(f'cannot be combined with "{key}", which chooses its own paths; remove one.', "ecmp")
    return replace(network, ecmp=True)
