"""In what two runs differ, and what makes no difference to results."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from testbed.network.model import Tcp
from testbed.network.traffic import Traffic
from testbed.record.spec_diff import differences, summary
from testbed.spec.run import Fidelity, FlowModel, RunSpec, Torch
from tests.support.result_factory import run_spec, star

RUN = run_spec("fedavg", 1)


def other(section: str = "", **changes: Any) -> RunSpec:
    """The run with other values, in one of its sections."""
    return replace(RUN, **({section: replace(getattr(RUN, section), **changes)} if section else changes))


@pytest.mark.parametrize(
    ("run", "said"),
    [
        (other("workload", lr=0.05), "workload.lr: 0.1 -> 0.05"),
        (other("workload", payload=44_700_000), "workload.payload: nothing -> 44.7 MB"),
        (other("workload", partition={"dirichlet": 0.1}), "workload.partition: iid -> {dirichlet: 0.1}"),
        (other("compute", step=0.05), "compute.step: 40 ms -> 50 ms"),
        (other("compute", slowdown=(1.0, 2.0)), "compute.slowdown: [1, 3] -> [1, 2]"),
        (other("horizon", time=60.0), "horizon.time: 120 s -> 60 s"),
        (other("horizon", until_target=True), "horizon.until_target: false -> true"),
        (other("algorithm", hyper={"local_steps": 20}), "algorithm.local_steps: nothing -> 20"),
        (other(tcp=Tcp("bbr")), "network.tcp.congestion: cubic -> bbr"),
        (other(network=star((10e6, 50e6))), "network.links.rate: 100 Mbit/s -> 50 Mbit/s"),
        (other(network=star((10e6,) * 3)), "network.workers: 2 -> 3"),
        (other(traffic=(Traffic("w0", "w1", 1e6),)), "network.traffic: [] -> list of 1"),
        (other(engine="sim"), "engine: virtual -> sim"),
    ],
)
def test_a_difference_is_named_as_a_file_writes_it(run: RunSpec, said: str) -> None:
    assert differences(RUN, run) == [said]


@pytest.mark.parametrize(
    "run",
    [
        other("horizon", target=0.9, metric="worst"),
        other("algorithm", lr=0.1),  # as the workload has it
        other("network", name="my-star"),
        other("compute", profile="a device"),
        other(torch=Torch(processes=1)),
        other(sim=FlowModel(slow_start=False)),  # of another engine
        other(fidelity=Fidelity(round_trip=1e-3, goodput=0.05, flows=4)),  # which the network was true enough for
    ],
)
def test_what_changes_no_result_is_no_difference(run: RunSpec) -> None:
    assert run != RUN and differences(RUN, run) == []


def test_a_target_counts_where_runs_end_at_it() -> None:
    ends, sooner = (replace(RUN, horizon=replace(RUN.horizon, until_target=True, target=t)) for t in (0.8, 0.7))
    assert differences(ends, sooner) == ["horizon.target: 80 % -> 70 %"]


def test_a_network_has_to_be_as_true_as_is_asked_for_now() -> None:
    assert differences(RUN, other(fidelity=Fidelity(round_trip=5e-5))) == ["fidelity.round_trip: 100 us -> 50 us"]


def test_the_first_three_are_told() -> None:
    assert summary(["a"]) == "a"
    assert summary(["a", "b", "c", "d", "e"]) == "a; b; c; and 2 more"
