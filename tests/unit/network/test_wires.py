"""Which ports of a program's network split and hold packets, and when."""

from dataclasses import replace

import pytest

from testbed.network.model import Change, Channel, Tcp
from testbed.network.planner import plan_network
from testbed.network.wires import add_wires, split_packets
from tests.support.small_runs import star


@pytest.mark.parametrize(
    ("rate", "splits", "holds"), [(1e9, False, False), (100e6, False, False), (50e6, True, False), (10e6, True, True)]
)
def test_only_slow_ports_cost_more(rate, splits, holds):
    plan = add_wires(split_packets(plan_network(star(Channel(rate, 0.01)), Tcp()), ()), ())
    assert [port.splits_packets for port in plan.ports] == [splits, splits]
    assert len(plan.wires) == (2 if holds else 0)


@pytest.mark.parametrize(
    ("rates", "expected"),
    [
        # A frame of 1,514 bytes takes 0.1 s at 121,120 bit/s.
        ({0: 121_120, 5: 1e6, 8: 121_120}, [(0, 121_120), (4.9, 1e6), (8, 121_120)]),
        # After a fast phase, the queue may hold packets of ten frames.
        ({0: 1e9, 5: 121_120, 8: 1e9}, [(5, 121_120), (7, None)]),
        ({0: 1e9, 5: 121_120, 5.5: 1e9}, []),
        # A frame of the second phase would outlast it.
        ({0: 1e6, 5: 12_112, 5.5: 1e6}, [(0, 1e6)]),
    ],
)
def test_wire_adopts_a_higher_rate_early_by_its_largest_packet(rates, expected):
    network = star(Channel(rates[0], 0.01))
    (link,) = network.links
    changes = [Change(time, replace(link, forward=Channel(rate, 0.01))) for time, rate in rates.items() if time]
    plan = add_wires(plan_network(network, Tcp()), changes)
    steps = [step for wire in plan.wires if wire.port == plan.ports[0].index for step in wire.rates]
    assert [(round(step.time, 6), step.rate) for step in steps] == expected
