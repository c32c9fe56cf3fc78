"""Tests of the fluid model against the definition of max-min fairness."""

import math
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.engines.sim.flow.fluid import Flow, FluidModel

PORTS = st.lists(st.sampled_from([1.0, 2.0, 5.0, 10.0, 100.0]), min_size=1, max_size=5)


class RecordingModel(FluidModel):
    """A model that lists the flows whose rates it has computed."""

    def __init__(self, capacities: list[float]) -> None:
        super().__init__(capacities)
        self.computed: list[Flow] = []

    def _set_rate(self, flow: Flow, rate: float) -> None:
        self.computed.append(flow)
        super()._set_rate(flow, rate)


def test_single_flow_runs_at_bottleneck_rate() -> None:
    fluid = FluidModel([100.0, 25.0, math.inf])
    flow = fluid.start(3.0, (0, 1, 2), 50.0)
    assert fluid.get_rate(flow) == 25.0
    assert fluid.next_completion() == 5.0
    assert fluid.advance(5.0) == [flow]
    assert fluid.next_completion() == math.inf


def test_parking_lot() -> None:
    # The bottleneck is split 2:2, and the third flow gets the residual capacity of the other port.
    fluid = FluidModel([4.0, 10.0])
    both, first, second = fluid.start(0, (0, 1), 80), fluid.start(0, (0,), 80), fluid.start(0, (1,), 80)
    assert [fluid.get_rate(flow) for flow in (both, first, second)] == [2.0, 2.0, 8.0]


def test_completion_frees_bandwidth() -> None:
    fluid = FluidModel([10.0])
    short, long = fluid.start(0, (0,), 10), fluid.start(0, (0,), 30)
    assert fluid.next_completion() == 2.0
    assert fluid.advance(2.0) == [short]
    assert fluid.next_completion() == pytest.approx(4.0)  # 20 bytes left at 10 bytes/s
    assert fluid.advance(4.0) == [long]


def test_unrelated_flows_are_not_recomputed() -> None:
    fluid = RecordingModel([10.0, 10.0])
    for _ in range(50):
        fluid.start(0, (0,), 100)
    fluid.next_completion()
    fluid.computed.clear()
    flow = fluid.start(0, (1,), 100)
    fluid.next_completion()
    assert fluid.computed == [flow]


def test_flow_stalls_at_zero_capacity_and_resumes() -> None:
    fluid = FluidModel([10.0])
    flow = fluid.start(0, (0,), 100)
    fluid.next_completion()
    fluid.set_capacity(4.0, 0, 0.0)
    assert fluid.next_completion() == math.inf
    fluid.set_capacity(9.0, 0, 10.0)
    assert fluid.next_completion() == pytest.approx(15.0)
    assert fluid.advance(15.0) == [flow]


@given(PORTS, st.data())
def test_rates_are_max_min_fair_and_work_is_conserved(capacities: list[float], data: st.DataObject) -> None:
    fluid = FluidModel(capacities)
    active: dict[Flow, list[int]] = {}
    sizes: dict[Flow, float] = {}
    delivered, now = 0.0, 0.0
    for _ in range(data.draw(st.integers(1, 12))):
        if active and data.draw(st.booleans()):
            due = fluid.next_completion()
            rates = {flow: fluid.get_rate(flow) for flow in active}
            delivered += sum(rate * (due - now) for rate in rates.values())
            now = due
            for flow in fluid.advance(now):
                del active[flow]
        else:
            path = data.draw(st.lists(st.integers(0, len(capacities) - 1), min_size=1, max_size=3, unique=True))
            size = float(data.draw(st.integers(1, 1000)))
            flow = fluid.start(now, tuple(path), size)
            active[flow], sizes[flow] = path, size
        check_max_min(fluid, capacities, active)
    while active:
        due = fluid.next_completion()
        assert due < math.inf
        delivered += sum(fluid.get_rate(flow) * (due - now) for flow in active)
        now = due
        for flow in fluid.advance(now):
            del active[flow]
    assert delivered == pytest.approx(sum(sizes.values()), rel=1e-6)


def check_max_min(fluid: FluidModel, capacities: list[float], active: dict[Flow, list[int]]) -> None:
    """Assert that no port is overloaded and that each flow has the highest rate on some saturated port."""
    rates = {flow: fluid.get_rate(flow) for flow in active}
    used = [sum(rates[f] for f, path in active.items() if port in path) for port in range(len(capacities))]
    assert all(u <= c * (1 + 1e-9) for u, c in zip(used, capacities, strict=True))
    for flow, path in active.items():
        assert any(
            used[port] >= capacities[port] * (1 - 1e-9)
            and rates[flow] >= max(rates[f] for f, other in active.items() if port in other) * (1 - 1e-9)
            for port in path
        )


def test_flows_are_not_recomputed_through_a_port_that_cannot_be_full() -> None:
    fluid = RecordingModel([25.0, 10.0, 10.0, 10.0])
    flows = []
    for port in (1, 2):
        flows.append(fluid.start(0, (0, port), 100))
        fluid.next_completion()
    assert fluid.computed == flows
    flows.append(fluid.start(0, (0, 3), 100))
    assert [fluid.get_rate(flow) for flow in flows] == pytest.approx([25 / 3] * 3)


def test_rates_stay_max_min_fair_when_capacities_and_limits_change() -> None:
    """For the check, a flow's limit is a port of its own."""
    values = [1.0, 2.0, 5.0, 10.0, 100.0]
    for seed in range(200):
        rng = Random(seed)
        capacities = rng.choices(values, k=4)
        fluid = FluidModel(capacities)
        active: dict[Flow, list[int]] = {}
        for _ in range(30):
            action = rng.choice(["start", "stop", "capacity", "limit"]) if active else "start"
            value = rng.choice(values)
            if action == "start":
                path = rng.sample(range(4), 2)
                active[fluid.start(0, tuple(path), 100, value)] = [*path, len(capacities)]
                capacities.append(value)
            elif action == "capacity":
                port = rng.randrange(4)
                capacities[port] = value
                fluid.set_capacity(0, port, value)
            elif action == "limit":
                flow = rng.choice(list(active))
                capacities[active[flow][-1]] = value
                fluid.set_max_rate(0, flow, value)
            else:
                flow = rng.choice(list(active))
                del active[flow]
                fluid.stop(0, flow)
            if rng.random() < 0.5:  # otherwise, several changes are applied at once
                check_max_min(fluid, capacities, active)
