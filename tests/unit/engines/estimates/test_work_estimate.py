"""The work that the estimates count, against arithmetic and against simulated runs."""

from dataclasses import make_dataclass, replace

import pytest

from testbed.engines.estimates.memory import estimate_sim_run
from testbed.engines.estimates.runtime_estimate import (
    TIME_PER_MESSAGE,
    TIME_PER_SIMULATED_MESSAGE,
    estimate_full_runtime,
    estimate_runtime,
)
from testbed.engines.estimates.work_estimate import count_work
from testbed.engines.estimates.workload_timing import WorkloadTiming
from testbed.engines.sim.simulate import simulate
from testbed.network.model import Channel, Tcp
from testbed.node.algorithm_loader import make_algorithm
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, Workload
from testbed.spec.serialisation import serialise
from testbed.spec.traits import evaluate_traits
from testbed.workload.objective import Objective
from tests.support.heterogeneous import SETTINGS
from tests.support.quadratic import load_builtin
from tests.support.small_runs import make_small_run, star


def make_run(name, hyper=None, **horizon):
    """Return a run with four workers, which share 1,438 samples."""
    return make_small_run(
        name, hyper=hyper, network=star(*[Channel(20e6, 0.01)] * 3, Channel(10e6, 0.03)), engine="sim",
        compute=Compute(0.05), workload=Workload("digits", "softmax", 10, 0.01, payload=100_000),
        horizon=replace(Horizon(1e6, 1, 0.9), **horizon),
    )  # fmt: skip


@pytest.mark.parametrize(
    ("name", "hyper", "steps"),
    [
        ("ssgd", {}, 4),
        ("diloco", {}, 4 * 50),
        ("fedavg", {"local_epochs": 2}, 4 * 72),
        ("fedavg", {"fraction": 0.6}, 2 * 10),
        ("fedavg", {"fraction": 0.01}, 10),
        ("fedavg", {"fraction": 0.5, "over_selection": 1.5}, 3 * 10),
        ("fedasync", {}, 10),
        ("fedbuff", {"buffer": 3}, 3 * 10),
        ("hips", {"local_steps": 2, "local_rounds": 3}, 4 * 2 * 3),
    ],
)
def test_steps_of_a_round(name, hyper, steps):
    work = count_work(make_run(name, hyper, rounds=100))
    assert work.steps == 100 * steps
    assert not work.is_upper_bound


@pytest.mark.parametrize("value", ["auto", (1, 2), None, 0])
@pytest.mark.parametrize(
    ("name", "key"), [("fedbuff", "buffer"), ("hips", "local_rounds"), ("decoupled_diloco", "fragments")]
)
def test_subclass_may_redefine_a_count(name, key, value):
    parent = load_builtin(name)
    hyper = make_dataclass("Hyper", [(key, object, value)], bases=(parent.Hyper,), frozen=True)
    traits = evaluate_traits(type("Mine", (parent,), {"Hyper": hyper}), hyper())
    assert traits.updates_per_worker == (0.5 if name == "fedbuff" else 1)


def test_writing_out_the_defaults_changes_no_estimate():
    for name in BUILTIN_ALGORITHMS:
        implicit = make_run(name, rounds=100)
        explicit = make_run(name, serialise(load_builtin(name).Hyper()), rounds=100)
        assert estimate_runtime(implicit) == estimate_runtime(explicit), name
        assert estimate_sim_run(implicit) == estimate_sim_run(explicit), name


def test_steps_are_an_upper_bound_where_waiting_decides_them():
    assert count_work(make_run("ssgd", time=10)).steps == 4 * 10 / 0.05
    assert count_work(make_run("ssgd", time=10)).is_upper_bound
    assert count_work(make_run("ssgd", time=10, rounds=150)).is_upper_bound  # only the steps fit in the time
    assert count_work(make_run("nbsync", rounds=10)).is_upper_bound
    assert not count_work(make_run("nbsync", samples=1000)).is_upper_bound


@pytest.mark.parametrize(
    ("name", "horizon", "count"),
    [
        ("ssgd", {}, 1 + 10),
        ("ssgd", {"rounds": 3, "evaluate_every": 0.001}, 1 + 3),
        ("nbsync", {"score": "average"}, 1 + 2 * 10),
        ("adpsgd", {}, 1 + 10 + 2 * 4),
        ("adpsgd", {"score": "workers"}, 1 + 10 + 10 * 4),
    ],
)
def test_every_evaluated_model_is_charged(name, horizon, count):
    run = make_run(name, time=10, **horizon)
    free, costly = (estimate_full_runtime(run, WorkloadTiming(0, 0, seconds, 0)) for seconds in (0, 1))
    assert costly - free == pytest.approx(count)


@pytest.mark.slow
@pytest.mark.parametrize("name", BUILTIN_ALGORITHMS)
def test_steps_are_near_those_of_a_run(name):
    run = make_run(name, SETTINGS.get(name), rounds=12)
    if run.algorithm.traits.rounds == "data_dependent":
        return  # the estimate is called rough
    result = simulate(run, lambda: make_algorithm(run.algorithm), Objective.from_run(run), lambda snapshot: None)
    work = count_work(run)
    ratio = work.steps * run.workload.batch_size / result.num_samples
    if work.is_upper_bound:
        assert ratio > 0.95
    else:
        assert 0.5 < ratio < 2


@pytest.mark.parametrize(
    ("name", "hyper", "messages"),
    [
        ("ssgd", {}, 2 * 4),
        ("fedavg", {"fraction": 0.5}, 2 * 2),
        ("diloco", {}, 2 * 4 * 3),
        ("allreduce", {}, 4 * 2 * 4 * 3),
        ("allreduce", {"chunks": 16}, 16 * 2 * 4 * 3),
        ("local", {}, 0),
    ],
)
def test_messages_of_a_round(name, hyper, messages):
    assert count_work(make_run(name, hyper, rounds=100)).messages == pytest.approx(100 * messages)


def test_messages_are_limited_by_waiting():
    """Each of a ring's six steps takes at least 20 ms, so 100 s hold at most 588 rounds, but 2,000 steps."""
    rounds = count_work(make_run("allreduce", time=100)).messages / (4 * 2 * 4 * 3)
    assert 200 < rounds < 100 / (0.05 + 6 * 0.02)


def test_each_engine_is_charged_for_messages():
    def compare_chunks(engine):
        few, many = (replace(make_run("allreduce", {"chunks": n}, rounds=1000), engine=engine) for n in (1, 2))
        return estimate_full_runtime(many) - estimate_full_runtime(few)

    assert compare_chunks("sim") == pytest.approx(1000 * 2 * 4 * 3 * TIME_PER_SIMULATED_MESSAGE)
    assert compare_chunks("virtual") == pytest.approx(1000 * 2 * 4 * 3 * TIME_PER_MESSAGE)


@pytest.mark.slow
@pytest.mark.parametrize(("payload", "is_paced"), [(None, False), (2_000_000, False), (2_000_000, True)])
@pytest.mark.parametrize("workers", [2, 6])
@pytest.mark.parametrize("name", ["allreduce", "diloco", "ssgd", "fedavg", "adpsgd", "streamed_aggregation"])
def test_messages_are_near_those_of_a_run(name, workers, payload, is_paced):
    run = make_small_run(
        name, network=star(*[Channel(200e6, 0.02)] * workers), engine="sim", compute=Compute(0.1),
        workload=Workload("digits", "softmax", 10, 0.01, payload=payload), tcp=Tcp(ring_pacing=is_paced),
        horizon=Horizon(1e6, 100, 0.9, rounds=400 if name == "adpsgd" else 4),
    )  # fmt: skip
    result = simulate(run, lambda: make_algorithm(run.algorithm), Objective.from_run(run), lambda snapshot: None)
    ratio = count_work(run).messages / len(result.rows["messages"].get_column("tag"))
    assert 0.5 < ratio < 2
