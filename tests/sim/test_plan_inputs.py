"""Windows, estimates for DDP, prices per site and GPU profiles in plans, against arithmetic."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import testbed as tb
from testbed.analysis.measures.cost.ddp_estimate import estimate_ddp
from testbed.engines.sim.flow.fluid import FluidModel
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_document
from testbed.runner.validation.settings_checks import check_plan_cost
from testbed.runner.validation.smoke_test_main import SyntheticObjective
from testbed.spec.note_names import ROUND_ENDED
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import Document, read_yaml
from testbed.spec.run import FlowModel, RunSpec
from tests.regression.cases import merge
from tests.support.cli import call_without_report
from tests.support.orphans import ROOT

LINK = {"between": ["a", "b"], "bandwidth": "10 Gbit/s", "rtt": "100 ms"}
PLAN = {
    "network": {"sites": {"a": {"hosts": ["w1"]}, "b": {"hosts": ["w2"]}}, "links": [LINK]},
    "workload": {"parameters": "1B", "precision": "bf16"},
    "compute": {"step": "2 s"},
    "algorithms": ["allreduce"],
    "total_steps": 3600,
}
GPU = {"step": None, "device": "h100", "devices": 4, "tokens_per_step": "1M"}
EFFICIENCY = 1448 / 1514


def read(change: dict) -> RunSpec:
    return read_document(Document("x.yaml", merge(PLAN, change)), Path("x.yaml")).runs[0]


def run_plan(directory: Path, change: dict) -> tb.Results:
    return call_without_report(tb.run, tb.Experiment("plan", **merge(PLAN, change)), results=directory, jobs=1)


def time_round(run: RunSpec) -> float:
    result = simulate(run, lambda: make_algorithm(run.algorithm), SyntheticObjective(run), lambda _: None)
    ends = [row["time"] for row in result.rows["notes"] if (row["name"], row["node"]) == (ROUND_ENDED, "w1")]
    return ends[2] - ends[1]


@pytest.mark.parametrize("seed", range(20))
def test_each_flow_is_at_its_limit_or_the_fastest_on_a_full_port(seed: int) -> None:
    rng = np.random.default_rng(seed)
    capacities = rng.uniform(1, 10, 4)
    model = FluidModel(capacities)
    flows = [model.start(0, tuple(rng.choice(4, 2, replace=False)), 1, rng.uniform(0.1, 4)) for _ in range(8)]
    model.get_rate(flows[0])
    model.set_max_rate(0, flows[0], 0.3)
    rates = [[model.get_rate(flow) for flow in flows if port in flow.path] for port in range(4)]
    spare = capacities - list(map(sum, rates))
    assert spare.min() > -1e-9
    for flow in flows:
        has_bottleneck = any(spare[port] < 1e-9 and flow.rate > max(rates[port]) - 1e-9 for port in flow.path)
        assert flow.rate == flow.max_rate or (has_bottleneck and flow.rate < flow.max_rate)


@pytest.mark.parametrize("streams", [1, 16])
def test_stock_buffers_limit_a_plan_of_any_size(streams: int) -> None:
    run = read({"network": {"tcp": {"buffer": "default", "streams": streams}}, "workload": {"parameters": "700B"}})
    assert not run.simulates_packets
    assert time_round(run) == pytest.approx(1400e9 / (streams * 2.8e6) * 0.1, rel=0.01)


def time_both_models(buffer: str) -> tuple[float, float]:
    run = read({"network": {"tcp": {"buffer": buffer}}, "workload": {"parameters": "100M"}, "horizon": {"rounds": 4}})
    flows, packets = (time_round(replace(run, sim=FlowModel(model=model))) for model in ("flow", "packet"))
    return flows, packets


def test_stock_window_agrees_with_the_packet_model() -> None:
    flows, packets = time_both_models("default")
    assert flows == pytest.approx(packets, rel=0.05)


def test_small_buffer_limits_both_models() -> None:
    """The flow model sends half of the buffer per RTT. Unread data narrows the guest's window further."""
    flows, packets = time_both_models("2 MB")
    assert flows == pytest.approx(2 + 200e6 / 1e6 * 0.1, rel=0.05)
    assert packets == pytest.approx(25.36, rel=0.05)  # measured on the virtual engine


@pytest.mark.parametrize(
    ("model", "streams", "queue", "action"),
    [
        ("packet", 8, "1 MB", "fewer tcp.streams"),
        ("packet", 8, "100 MB", None),
        ("packet", 1, "1 MB", None),
        ("flow", 8, "1 MB", "model: packet"),
        ("flow", 8, "100 MB", None),
    ],
)
@pytest.mark.exhaustive
def test_streams_that_overflow_a_queue_get_a_warning(
    tmp_path: Path, model: str, streams: int, queue: str, action: str | None
) -> None:
    change = {
        "network": {"links": [LINK | {"bandwidth": "1 Gbit/s", "queue": queue}], "tcp": {"streams": streams}},
        "workload": {"parameters": "20M"},  # 40 MB, which only the deeper queue holds
        "sim": {"model": model},
    }
    (caveats,) = run_plan(tmp_path, change).cost["caveats"]
    assert ("parallel streams" in caveats) == bool(action)
    assert action is None or action in caveats


@pytest.mark.parametrize(
    ("change", "warns"),
    [
        ({}, True),
        ({"sim": {"model": "packet"}}, True),
        ({"network": {"sites": {"a": {"lan": {"bandwidth": "10 Gbit/s"}}}}}, False),
        ({"network": {"sites": {"b": {"lan": {"bandwidth": "10 Gbit/s"}}}}}, True),
        ({"network": {"processing": {"throughput": "10 Gbit/s"}}}, False),
        ({"algorithms": ["asgd"], "compute": {"slowdown": [1, 2]}}, False),
        ({"network": {"tcp": {"slow_start_after_idle": True}}}, False),
        ({"network": {"sites": {"a": {"hosts": ["server", "w1"]}, "b": {"hosts": ["w2"]}}}}, False),
        ({"workload": {"parameters": "0.25M"}}, False),
        ({"workload": {"parameters": "50M"}}, False),
        ({"network": {"links": [LINK | {"bandwidth": "10 Mbit/s", "queue": "200 kB"}]}}, False),
    ],
)
def test_flows_that_overflow_one_queue_get_a_warning(tmp_path: Path, change: dict, warns: bool) -> None:
    shared = {
        "network": {
            "sites": {"a": {"hosts": ["server"]}, "b": {"hosts": ["w1", "w2"]}},
            "links": [LINK | {"bandwidth": "100 Mbit/s", "rtt": "160 ms", "queue": "2 MB"}],
            "server": "server",
            "tcp": {"slow_start_after_idle": False},
        },
        "workload": {"parameters": "1.5M"},  # 3 MB
        "compute": {"step": "0.5 s"},
        "algorithms": ["ssgd"],
        "sim": {"model": "flow"},
    }
    (caveats,) = run_plan(tmp_path, merge(shared, change)).cost["caveats"]
    assert ("the same queue" in caveats) == warns
    assert ('for the site "a"' in caveats) == warns


def test_a_plan_that_needs_packets_says_so() -> None:
    for change, count in (({}, 0), ({"network": {"mtu": 9000}}, 1)):
        sweep = read_document(Document("x.yaml", merge(PLAN, change)), Path("x.yaml"))
        assert len(list(check_plan_cost(sweep))) == count


def test_rdma_example_has_the_lesser_of_the_link_rate_and_the_window_per_round_trip() -> None:
    file = ROOT / "experiments" / "timing" / "rdma.yaml"
    times = [time_round(run) for run in read_document(read_yaml(file), file).runs]
    rates = [min(EFFICIENCY * rate / 8, 32e6 / rtt) for rtt in (1e-4, 1e-3, 1e-2) for rate in (100e9, 400e9)]
    assert times == pytest.approx([10 + 140e9 / rate for rate in rates], rel=0.002)


def test_ddp_is_limited_by_its_data_in_flight_on_a_long_path() -> None:
    ddp = estimate_ddp(read({"workload": {"parameters": "70B"}}))
    hop = 0.05 + 8 * 2 * 2**20 / 10e9
    assert ddp.seconds == pytest.approx(140e9 / (4 * 2**20) * hop, rel=0.01)
    assert 1 < ddp.tuned_seconds / (8 * 140e9 / 10e9) < 1.2
    assert ddp.buffer > 10e9 / 8 * 0.05
    assert not ddp.may_overflow


def test_ddp_overlaps_with_the_backward_pass_on_a_short_path() -> None:
    ddp = estimate_ddp(read({"network": {"links": [LINK | {"rtt": "1 ms"}]}, "compute": {"step": "20 s"}}))
    assert ddp.seconds == pytest.approx(20, rel=0.01)
    assert ddp.may_overflow  # the queue holds 1.25 MB


@pytest.mark.exhaustive
def test_prices_per_site_and_a_gpu_profile(tmp_path: Path) -> None:
    prices = {"device_hour": {"a": 1, "b": 5, "unused": 99}, "gb_between_sites": 0}
    results = run_plan(tmp_path, {"compute": GPU, "prices": prices, "algorithms": ["allreduce", "diloco"]})
    table = tb.load(results.folder).cost.set_index("algorithm")
    row = table.loc["allreduce"]
    assert row["step_compute"] == pytest.approx(6 * 1e9 * 1e6 / (8 * 0.55 * 989.4e12), rel=1e-3)
    assert row["cost"] == pytest.approx(4 * (1 + 5) * row["step_time"])
    assert row["ddp_cost"] == pytest.approx(4 * (1 + 5) * row["ddp_step_time"])
    assert np.isnan(table.loc["diloco", "ddp_cost"])
    assert "MFU" in row["caveats"] and "bucket_cap_mb=" in str(results)


def test_dropped_gradients_are_not_steps(tmp_path: Path) -> None:
    sites = {"a": {"hosts": ["ps", "w1", "w2"]}, "b": {"hosts": ["w3", "w4"]}}
    change = {
        "network": {"sites": sites, "server": "ps"},
        "workload": {"parameters": "100k"},
        "algorithms": [{"ssgd": {"timeout": "0 s", "quorum": 2}}],
    }
    assert list(run_plan(tmp_path, change).cost["step_time"]) == pytest.approx([2 * 2], rel=0.01)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"prices": {"device_hour": {"a": 1}, "gb_between_sites": 0}}, "no price for the workers in b"),
        ({"prices": {"device_hour": {"a": 1, "b": -1}, "gb_between_sites": 0}}, "prices.device_hour.b"),
        ({"compute": GPU | {"tokens_per_step": None}}, "tokens_per_step: 4M"),
        ({"compute": GPU | {"device": None}}, "device: h100"),
        ({"compute": {"tokens_per_step": 1000}}, "replaces the step time"),
    ],
)
def test_incomplete_input_gets_one_message(change: dict, message: str) -> None:
    with pytest.raises(SpecError) as caught:
        read(change)
    (line,) = str(caught.value).splitlines()
    assert message in line
