"""Loading of a network by itself, for adapters to other emulators."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from testbed.paths import NETWORKS
from testbed.spec.network.topology import Topology, parse_topology
from testbed.spec.parsing.diagnostics import SpecError, to_diagnostics


def load_network(name: str, keys: Mapping[str, Any] | None = None, directory: str | Path = NETWORKS) -> Topology:
    """Load a network, as `topologies/custom.py` does for stock Mininet.

    The result has the sites, links and hosts as `network`, and the keys `events`, `traffic` and `tcp`.

    Args:
        name: Name of a network, or the path of its file.
        keys: Values that replace the network's, such as `{"bandwidth": "100 Mbit/s"}`.
        directory: Where to look for a name. Defaults to the built-in networks.

    Raises:
        UserError: If the network is unknown or invalid.
    """
    try:
        return parse_topology({"use": name, **(keys or {})}, [Path(directory)])
    except ValidationError as error:
        diagnostics = to_diagnostics(error, name, lambda loc: 0)  # only errors in the network's file have a line
        raise SpecError(replace(item, line=item.line or None) for item in diagnostics) from None
