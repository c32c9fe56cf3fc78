"""Tests for the units of the settings that the kernel receives."""

from testbed.engines.mininet.qdisc import get_htb_settings, get_netem_settings
from testbed.network.model import Channel
from testbed.network.plan import Port


def test_netem_takes_nanoseconds_and_a_fraction_of_32_bits():
    channel = Channel(1e6, delay=0.02, jitter=0.003, loss=0.25)
    settings = get_netem_settings(Port("a>b", "a", "a-eth0", 1, wan=True, channel=channel), channel)
    assert settings["delay"] == 20_000_000
    assert settings["jitter"] == 3_000_000
    assert settings["loss"] == 2**30


def test_htb_takes_bytes_per_second():
    assert get_htb_settings(20e6)["rate"] == 2_500_000
