"""Tests for the `nat` key of sites and networks."""

from pathlib import Path

import pytest
from pydantic import ValidationError

from testbed.analysis.text.network import describe_topology
from testbed.runner.loading import read_experiment
from testbed.spec.network.topology import parse_topology
from tests.support.planned_warnings import list_settings_warnings
from tests.support.small_experiment import FILE

STAR = {"preset": "star", "workers": 2, "links": {"bandwidth": "1 Mbit/s", "rtt": "2 ms"}}
SITES = {
    "sites": {"a": {"hosts": ["s"]}, "b": {"hosts": ["w1"], "nat": {"idle_timeout": "4 min"}}, "c": {"hosts": ["w2"]}},
    "links": [{"between": ["a", site], "bandwidth": "1 Mbit/s", "rtt": "2 ms"} for site in "bc"],
    "server": "s",
}


@pytest.mark.parametrize(
    ("section", "timeouts"),
    [
        (SITES, [None, 240, None]),
        (SITES | {"nat": {"idle_timeout": "5 s"}}, [None, 240, 5]),
        (STAR | {"nat": True}, [None, 124 * 60, 124 * 60]),
        (STAR | {"nat": False}, [None, None, None]),
        (STAR | {"nat": {"sites": ["site2"], "idle_timeout": "1 h"}}, [None, None, 3600]),
    ],
)
def test_selects_sites(section, timeouts):
    assert [site.nat_timeout for site in parse_topology(section, []).network.sites] == timeouts


def test_description():
    assert describe_topology(parse_topology(SITES, [])).endswith("server in a, b behind NAT (idle timeout 240 s)")


@pytest.mark.parametrize(
    ("section", "message"),
    [
        (SITES | {"forwarding": "sdn"}, "switches cannot translate addresses"),
        (STAR | {"nat": {"sites": ["site3"]}}, '"site3" is not a site of this network'),
        (STAR | {"nat": {"idle_timeout": "500 ms"}}, "must be a whole number of seconds"),
    ],
)
def test_errors(section, message):
    with pytest.raises(ValidationError, match=message):
        parse_topology(section, [])


def test_warns_about_algorithms_only(tmp_path: Path):
    network = "network: {preset: star, workers: 2, links: {bandwidth: 1 Mbit/s, rtt: 2 ms}, nat: true}\n"
    (tmp_path / "x.yaml").write_text(network + FILE[FILE.index("workload") :] + "programs: {mine: ls}\n")
    (warning,) = list_settings_warnings(read_experiment(tmp_path / "x.yaml"))
    assert warning.startswith("nat applies only to programs, so it is ignored for ") and "mine" not in warning
    (tmp_path / "x.yaml").write_text(network + "programs: [ls]\nhorizon: {time: 1 s, target: 80%}")
    assert not list_settings_warnings(read_experiment(tmp_path / "x.yaml"))
