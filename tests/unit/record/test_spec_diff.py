"""Tests for the comparison of run specs."""

from dataclasses import replace
from typing import Any

import pytest

from testbed.network.model import Tcp
from testbed.network.traffic import Traffic
from testbed.record.spec_diff import diff_specs, summarise_changes
from testbed.spec.run import FidelityConfig, FlowModel, RunSpec, TorchConfig
from tests.support.result_factory import build_star, make_run_spec

RUN = make_run_spec("fedavg", 1)


def make_variant(section: str = "", **changes: Any) -> RunSpec:
    """Return `RUN` with changes applied, optionally within one section."""
    return replace(RUN, **({section: replace(getattr(RUN, section), **changes)} if section else changes))


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (make_variant("workload", lr=0.05), "workload.lr: 0.1 -> 0.05"),
        (make_variant("workload", payload=44_700_000), "workload.payload: unset -> 44.7 MB"),
        (make_variant("workload", partition={"dirichlet": 0.1}), "workload.partition: iid -> {dirichlet: 0.1}"),
        (make_variant("compute", step=0.05), "compute.step: 40 ms -> 50 ms"),
        (make_variant("compute", slowdown=(1.0, 2.0)), "compute.slowdown: [1, 3] -> [1, 2]"),
        (make_variant("horizon", time=60.0), "horizon.time: 120 s -> 60 s"),
        (make_variant("horizon", until_target=True), "horizon.until_target: false -> true"),
        (make_variant("algorithm", hyper={"local_steps": 20}), "algorithm.local_steps: unset -> 20"),
        (make_variant(tcp=Tcp("bbr")), "network.tcp.congestion: cubic -> bbr"),
        (make_variant(network=build_star((10e6, 50e6))), "network.links.bandwidth: 100 Mbit/s -> 50 Mbit/s"),
        (make_variant(network=build_star((10e6,) * 3)), "network.workers: 2 -> 3"),
        (make_variant(traffic=(Traffic("w0", "w1", 1e6),)), "network.traffic: [] -> list of 1"),
        (make_variant(engine="sim"), "engine: virtual -> sim"),
    ],
)
def test_formats_changes_in_file_notation(run: RunSpec, expected: str) -> None:
    assert diff_specs(RUN, run) == [expected]


@pytest.mark.parametrize(("key", "old", "new"), [("lr", 0.2, 0.3), ("sgd_momentum", 0.5, 0.9), ("lr_cosine", 100, 200)])
def test_names_the_entry_that_overrides_the_workload(key: str, old: float, new: float) -> None:
    def override(value: float) -> RunSpec:
        algorithm = replace(RUN.algorithm, **{key: value})
        return replace(RUN, algorithm=algorithm, workload=algorithm.apply_to(RUN.workload))

    assert diff_specs(override(old), override(new)) == [f"algorithms.fedavg.{key}: {old} -> {new}"]
    for change in (*diff_specs(RUN, override(new)), *diff_specs(override(new), RUN)):
        assert change.startswith(f"algorithms.fedavg.{key}: ")


@pytest.mark.parametrize(
    "run",
    [
        make_variant("horizon", target=0.9, metric="worst"),
        make_variant("algorithm", lr=0.1),  # same as workload.lr
        make_variant("network", name="my-star"),
        make_variant("compute", profile="a device"),
        make_variant(torch=TorchConfig(processes=1)),
        make_variant(sim=FlowModel(slow_start=False)),  # unused by the virtual engine
        make_variant(fidelity=FidelityConfig(round_trip=1e-3, goodput=0.05, flows=4)),  # looser tolerances
    ],
)
def test_ignores_settings_that_do_not_affect_results(run: RunSpec) -> None:
    assert run != RUN and diff_specs(RUN, run) == []


def test_target_matters_with_until_target() -> None:
    old, new = (replace(RUN, horizon=replace(RUN.horizon, until_target=True, target=t)) for t in (0.8, 0.7))
    assert diff_specs(old, new) == ["horizon.target: 80% -> 70%"]


def test_stricter_fidelity_limit_is_a_change() -> None:
    assert diff_specs(RUN, make_variant(fidelity=FidelityConfig(round_trip=5e-5))) == [
        "fidelity.round_trip: 100 us -> 50 us"
    ]


def test_summary_lists_first_three_changes() -> None:
    assert summarise_changes(["a"]) == "a"
    assert summarise_changes(["a", "b", "c", "d", "e"]) == "a; b; c; and 2 more"
