"""A dotted path to a link takes effect, whether the network is inline or in a file."""

import pytest
import yaml

from testbed.runner.loading import read_experiment
from tests.support.edited_project import Project

BOTH = {"rtt": "40 ms", "up": {"bandwidth": "5 Mbit/s"}, "down": {"bandwidth": "50 Mbit/s"}}
ONE = {"rtt": "60 ms", "bandwidth": "50 Mbit/s", "up": {"bandwidth": "5 Mbit/s"}}
DELAYS = {"bandwidth": "5 Mbit/s", "up": {"delay": "1 ms"}, "down": {"delay": "2 ms"}}


def read_links(project, *settings):
    """Return the bandwidths in Mbit/s and the RTT in ms of each link."""
    links = read_experiment(project.file, settings=settings).runs[0].network.links
    pairs = [(link.forward, link.backward) for link in links]
    return [({a.rate / 1e6, b.rate / 1e6}, round(1000 * (a.delay + b.delay))) for a, b in pairs]


@pytest.mark.parametrize("is_inline", [False, True])
@pytest.mark.parametrize(
    ("links", "paths", "expected"),
    [
        (BOTH, [".bandwidth=1 Mbit/s", ".rtt=20 ms"], [({1}, 20)] * 2),
        (BOTH, [".bandwidth=1 Mbit/s", ".up.bandwidth=2 Mbit/s"], [({1, 2}, 40)] * 2),
        (BOTH, [".up.bandwidth=2 Mbit/s", ".bandwidth=1 Mbit/s"], [({1, 2}, 40)] * 2),
        (BOTH, [".up=null", ".bandwidth=1 Mbit/s"], [({1, 50}, 40)] * 2),
        (ONE, [".bandwidth=9 Mbit/s"], [({5, 9}, 60)] * 2),
        (DELAYS, [".rtt=20 ms"], [({5}, 20)] * 2),
        ([BOTH, ONE], [".bandwidth=1 Mbit/s"], [({1}, 40), ({1, 5}, 60)]),
        ([BOTH, ONE], ["[0].bandwidth=1 Mbit/s"], [({1}, 40), ({5, 50}, 60)]),
        ([BOTH, ONE], [".rtt=8 ms", "[1].rtt=6 ms"], [({5, 50}, 8), ({5, 50}, 6)]),
    ],
)
def test_path_changes_its_key_and_keeps_the_others(tmp_path, is_inline, links, paths, expected):
    network = {"preset": "star", "workers": 2, "links": links}
    (tmp_path / "net.yaml").write_text(yaml.safe_dump(network))
    project = Project(tmp_path, network=network if is_inline else "./net.yaml")
    assert read_links(project, *(f"network.links{path}" for path in paths)) == expected


def test_other_number_of_workers_replaces_the_list(tmp_path):
    settings = "network.workers=3", "network.links.bandwidth=1 Mbit/s", "network.links.rtt=20 ms"
    assert read_links(Project(tmp_path, network="homes"), *settings) == [({1}, 20)] * 3


def test_delay_of_one_direction_keeps_half_of_the_rtt_for_the_other(tmp_path):
    (tmp_path / "net.yaml").write_text(yaml.safe_dump({"preset": "star", "links": [BOTH]}))
    assert read_links(Project(tmp_path, network="./net.yaml"), "network.links.up.delay=5 ms") == [({5, 50}, 25)]
