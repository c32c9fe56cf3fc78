"""A synchronous method's rates follow its steps, whatever the network, the workers' speeds and their crashes."""

import random
from contextlib import nullcontext
from dataclasses import dataclass, replace
from itertools import count

import numpy as np
import pytest

from testbed.api import PLAIN_SGD, Algorithm, ClientPool, Traits, select_clients
from testbed.engines.sim.trial import trial
from testbed.node.algorithm_loader import load_algorithm
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import Compute, Failure, Workload
from testbed.spec.traits import encode_traits, evaluate_traits
from tests.sim.test_step_rates import cosine, make_run, train
from tests.support.heterogeneous import build_random_star

WORKLOAD = Workload("digits", "mlp", batch_size=8, lr=0.1, lr_cosine=500)
FIXED = {
    "fedprox": {"partial": False},
    "hop": {"backup": 0},
    "planned_gossip": {"graph": "ring"},
    "streaming_diloco": {"local_steps": 4, "delay": 1},
}
"""The settings with which an algorithm does not react to time."""
REACTIVE = ("lb_bsp",)


def make_hyper(name, **changes):
    hyper = load_algorithm(name).Hyper
    steps = {"local_steps": 3} if getattr(hyper, "local_steps", 1) > 1 else {}
    return hyper(**steps | FIXED.get(name, {}) | changes)


LOCKSTEP = [
    name
    for name in BUILTIN_ALGORITHMS
    if evaluate_traits(load_algorithm(name), make_hyper(name)).is_lockstep and name not in REACTIVE
]


def run_rounds(kind, hyper, seed, rounds=4, workload=WORKLOAD):
    """Return the models of one round by node, on a drawn network with drawn speeds."""
    slowdown = tuple(random.Random(seed).choices([1, 1.7, 4], k=4))
    horizon = 0.4 * rounds + 2
    snapshots = trial(
        kind,
        hyper,
        horizon=horizon,
        workload=workload,
        network=build_random_star(4, seed),
        compute=Compute(0.02, slowdown=slowdown),
    ).snapshots
    return {snapshot.node: snapshot.model for snapshot in snapshots if snapshot.version == rounds}


def assert_same_on_two_networks(kind, hyper, **options):
    first, second = (run_rounds(kind, hyper, seed, **options) for seed in (1, 2))
    assert first and first.keys() == second.keys()
    for node, model in first.items():
        np.testing.assert_allclose(second[node], model, rtol=0, atol=1e-6)


def test_only_methods_that_react_to_time_follow_all_workers():
    others = {
        "acco", "adpsgd", "adpsgd_pull", "asgd", "async_diloco", "centralised", "decoupled_diloco", "divshare", "esync",
        "fair_asgd", "fedasync", "fedbuff", "groups_in_turn", "gssp", "halos", "hermes", "local", "nbsync", "netmax",
        "prague", "ssp",
    }  # fmt: skip
    assert set(BUILTIN_ALGORITHMS) - {*LOCKSTEP, *REACTIVE} == others


@pytest.mark.parametrize(
    ("name", "changes"),
    [
        *((name, {}) for name in LOCKSTEP),
        ("fedavg", {"fraction": 0.5}),
        ("ssgd", {"fraction": 0.5}),
        ("scaffold", {"fraction": 0.5}),
        ("diloco", {"nesterov": False}),
        ("diloco", {"eager": True}),
        ("diloco", {"synchronous_steps": 2}),
        ("dpsgd", {"momentum": "local", "local_steps": 2}),
        ("hips", {"local_steps": 2, "local_rounds": 2}),
        ("sgp", {"overlap": 2}),
    ],
    ids=str,
)
def test_weights_do_not_depend_on_the_network(name, changes):
    assert_same_on_two_networks(load_algorithm(name), make_hyper(name, **changes))


@pytest.mark.parametrize("name", ["dga", "dpsgd", "streaming_diloco", "overlap_local_sgd"])
def test_agreement_during_local_steps_changes_no_rate(name):
    """A subclass's collectives carry the position. These ones finish while the worker trains on."""

    class Subclass(load_algorithm(name)):
        pass

    expected = run_rounds(load_algorithm(name), make_hyper(name), 1)
    for node, model in run_rounds(Subclass, make_hyper(name), 2).items():
        np.testing.assert_allclose(model, expected[node], rtol=0, atol=1e-6)


@dataclass
class OwnLoop(Algorithm):
    """Local SGD in which each worker has its own number of steps."""

    hyper: tuple
    combine: str = "all_reduce"

    async def worker(self, node):
        model, optimiser = node.initial_model(), node.optimiser()
        for version in count(1):
            for _ in range(self.hyper[node.rank]):
                gradient = await node.gradient(model)
                optimiser.step(model, gradient.vector, node.lr)
            if self.combine == "mix":
                model = await node.mix(dict.fromkeys(node.peers, 0.5), "model", model, version=version)
            elif self.combine == "server":
                await node.send(node.server, "model", model)
                model = (await node.recv("model")).vector
            else:
                model = await node.all_reduce(node.workers, "model", model) / len(node.workers)
            if node.rank == 0:
                node.snapshot(model, version)

    def get_traits(self):
        return PLAIN_SGD


class WithServer(OwnLoop):
    roles = ("server",)

    async def server(self, node):
        for version in count(1):
            first, second = await node.gather("model", node.workers)
            await node.broadcast(node.workers, "model", (first.vector + second.vector) / 2, version=version)


def test_own_loop_does_not_depend_on_the_network():
    assert_same_on_two_networks(OwnLoop, (3, 3, 3, 3))


@pytest.mark.parametrize("combine", ["all_reduce", "mix", "server"])
def test_unequal_steps_do_not_add_up(tmp_path, combine):
    """With 1 and 5 steps of 4 samples, each round starts 24 samples after the last."""
    run = make_run(
        tmp_path, "ssgd", {"lr_cosine": 200}, {"time": "5 s"}, compute={"step": "100 ms", "slowdown": [9, 1]}
    )
    traits = {"has_stale_updates": False, "is_lockstep": True}
    run = replace(run, algorithm=replace(run.algorithm, name="own", stored_traits=traits))
    sums = train(run, lambda: (WithServer if combine == "server" else OwnLoop)((1, 5), combine))
    rates = [cosine((24 * version + 8 * step) / 200) for version in range(4) for step in (0, *range(5))]
    assert sums["w1"][4] == pytest.approx(sum(rates) / 2)


class Undeclared(OwnLoop):
    def get_traits(self):
        return Traits()


def train_undeclared(tmp_path, slowdown, schedule, family="", steps=(3, 3)):
    """Return the sum of the rates in the model of the second round."""
    run = make_run(tmp_path, "ssgd", schedule, {"time": "3 s"}, compute={"step": "100 ms", "slowdown": slowdown})
    kind = type("Mine", (Undeclared,), {"family": family})
    traits = encode_traits(evaluate_traits(kind, steps))
    run = replace(run, algorithm=replace(run.algorithm, name="own", stored_traits=traits))
    return train(run, lambda: kind(steps))["w1"][2]


def test_undeclared_loop_is_refused_if_a_slow_worker_would_change_its_rates(tmp_path):
    with pytest.raises(ValueError, match='family = "synchronous"'):
        train_undeclared(tmp_path, [1, 3], {"lr_cosine": 200})


@pytest.mark.parametrize(("slowdown", "family"), [([1, 1], ""), ([1, 3], "synchronous")])
def test_loop_with_equal_speeds_or_a_family_has_the_rates_of_its_steps(tmp_path, slowdown, family):
    expected = sum(cosine(8 * step / 200) for step in range(6))
    assert train_undeclared(tmp_path, slowdown, {"lr_cosine": 200}, family) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("schedule", "options"),
    [
        ({"lr_cosine": "100%"}, {}),
        ({"lr_cosine": 200}, {"family": "asynchronous"}),
        ({"lr_cosine": 200}, {"steps": (6, 2)}),
    ],
    ids=["time", "asynchronous", "steps by speed"],
)
def test_loop_that_follows_time_is_not_refused(tmp_path, schedule, options):
    assert train_undeclared(tmp_path, [1, 3], schedule, **options) > 0


@pytest.mark.parametrize("is_applied", [False, True])
def test_early_rate_is_refused_only_if_it_changes_the_model(tmp_path, is_applied):
    class Logging(Algorithm):
        async def worker(self, node):
            model = node.initial_model()
            for version in count(1):
                for _ in range(3):
                    gradient = await node.gradient(model)
                    model -= is_applied * node.lr * gradient.vector
                model = await node.all_reduce(node.workers, "model", model) / 2
                node.snapshot(model, version)

    compute = {"step": "100 ms", "slowdown": [1, 3]}
    run = make_run(tmp_path, "ssgd", {"lr_cosine": 200}, {"time": "3 s"}, compute=compute)
    run = replace(run, algorithm=replace(run.algorithm, name="own", stored_traits={}))
    with pytest.raises(ValueError, match="synchronous") if is_applied else nullcontext():
        assert train(run, lambda: Logging(None))["w1"][2] == 0


def test_rate_that_is_read_early_but_not_applied_is_harmless(tmp_path):
    class Accumulating(Algorithm):
        async def worker(self, node):
            model = node.initial_model()
            for version in count(1):
                await node.gradient(model)
                node.log("rate", node.lr)
                gradient = await node.gradient(model)
                node.log("rate", node.lr)
                total = await node.all_reduce(node.workers, "gradient", gradient.vector)
                model -= node.lr * total / 2
                node.snapshot(model, version)

    compute = {"step": "100 ms", "slowdown": [1, 3]}
    run = make_run(tmp_path, "ssgd", {"lr_cosine": 200}, {"time": "3 s"}, compute=compute)
    run = replace(run, algorithm=replace(run.algorithm, name="own", stored_traits={}))
    assert train(run, lambda: Accumulating(None))["w1"][2] == pytest.approx(cosine(8 / 200) + cosine(24 / 200))


@pytest.mark.parametrize("failed", ["w2", "server"])
@pytest.mark.parametrize(
    ("entry", "steps"),
    [
        ("ssgd", 1),
        ("allreduce", 1),
        ({"fedavg": {"local_steps": 3}}, 3),
        ({"scaffold": {"local_steps": 3, "control": False}}, 3),
        ({"diloco": {"local_steps": 3, "outer_lr": 1, "outer_momentum": 0}}, 3),
    ],
    ids=str,
)
def test_steps_that_a_crash_discards_do_not_count(tmp_path, entry, steps, failed):
    network = {"preset": "star", "workers": 3, "links": {"bandwidth": "1 Gbit/s", "rtt": "80 ms"}}
    run = make_run(tmp_path, entry, {"lr_cosine": 144 * steps}, {"time": "20 s"}, network=network)
    failures = tuple(Failure(host=failed, time=time, duration=0.3) for time in (0.35, 1.12, 1.96, 2.71, 3.53))
    by_node = train(replace(run, failures=failures))
    sums = {version: value for own in by_node.values() for version, value in own.items()}
    assert sums[12] == pytest.approx(sum(cosine(step / (12 * steps)) for step in range(12 * steps)))


def test_asynchronous_worker_follows_the_samples_of_all(tmp_path):
    """The slow worker's second step starts after its first and nine of the other's, or five of both."""
    compute = {"step": "100 ms", "slowdown": [1, 9.5]}
    run = make_run(tmp_path, "local", {"lr_drops": {"5 steps": 0.1}}, {"time": "2 s"}, compute=compute)
    assert train(run)["w2"][2] == pytest.approx(1.1)


@dataclass(frozen=True)
class Sampling:
    fraction: float = 0.25
    draws: bool = False


@pytest.mark.parametrize("uses_pool", [False, True])
def test_algorithm_that_draws_random_numbers_gets_the_same_clients(uses_pool):
    class Sampler(Algorithm):
        roles = ("server",)

        async def server(self, node):
            for _ in range(5):
                if self.hyper.draws:
                    node.rng.random()
                if uses_pool:
                    pool = ClientPool(node, self.hyper, "model", lambda: (node.initial_model(), 1))
                    await pool.start()
                for client in pool.sent if uses_pool else select_clients(node, self.hyper):
                    node.log("client", 1, client)
            await node.sleep(9)

        async def worker(self, node):
            await node.sleep(9)

    plain, drawing = (
        [note["peer"] for note in trial(Sampler, Sampling(draws=draws), workers=16, horizon=1).notes]
        for draws in (False, True)
    )
    assert len(plain) == 20 and len(set(plain)) > 8
    assert drawing == plain
