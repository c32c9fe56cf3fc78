"""Tests for the silent loss of a host."""

import pytest

from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
from tests.support import small_networks
from tests.support.guest import SCRIPTS, write_plan

NEEDS_SDN = [pytest.mark.exhaustive, pytest.mark.skipif(check_sdn_dependencies() is not None, reason="no SDN")]


@pytest.mark.parametrize(
    "network", [small_networks.make_chain(), pytest.param(small_networks.make_triangle(), marks=NEEDS_SDN)]
)
def test_unreachable_host_neither_sends_nor_answers(run_in_guest, tmp_path, network):
    # Nothing listens on the port that is called, so a reachable host refuses the connection.
    refused = "ConnectionRefusedError"
    during = {"calls": ["TimeoutError", refused, refused], "data": [None, None], "silent": True}
    after = {"call": refused, "data": ["in", "out"]}
    assert run_in_guest(SCRIPTS / "isolate_host.py", write_plan(tmp_path, network)) == [[during, after]] * 2
