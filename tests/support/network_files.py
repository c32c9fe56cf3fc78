"""Helpers for testing `network` sections given as YAML text."""

from pathlib import Path

import pytest
from pydantic import ValidationError

from testbed.spec.network.topology import Topology, parse_topology
from testbed.spec.parsing.diagnostics import to_diagnostics
from testbed.spec.parsing.yaml_loader import parse_yaml

TOPOLOGIES = Path(__file__).parents[2] / "topologies"
SITES = """\
sites:
  hub: {hosts: [s, w1]}
  paris: {hosts: [w2]}
links:
  - {between: [hub, paris], bandwidth: 1 Mbit/s, delay: 1 ms}
"""


def parse_network(text: str, *search_dirs: Path) -> Topology:
    """Parse a network section, searching `search_dirs` for named networks."""
    return parse_topology(parse_yaml(text, "net.yaml").value, search_dirs)


def collect_errors(text: str, *search_dirs: Path) -> list[str]:
    """Return the error messages for an invalid network section."""
    with pytest.raises(ValidationError) as excinfo:
        parse_network(text, *search_dirs)
    return list(map(str, to_diagnostics(excinfo.value, "net.yaml", parse_yaml(text, "net.yaml").line)))
