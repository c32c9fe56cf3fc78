"""Server optimisers, robust aggregation, attacks, privacy and encryption, each against a prediction and a control."""

from dataclasses import dataclass, replace

import numpy as np
import pytest

from algorithms import fedavg
from algorithms.fedavg import FedAvg
from algorithms.fedprox import FedProx
from algorithms.rmfl import RMFL
from algorithms.ssgd import SSGD
from testbed.api import weighted_mean
from testbed.engines.sim.trial import trial
from testbed.spec.run import Workload
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve

ROBUST = [{"aggregator": "median"}, {"aggregator": "trimmed_mean", "trim": 0.3}, {"aggregator": "krum"}]
ONE_STEP = {SSGD: {}, FedAvg: {"local_steps": 1}, FedProx: {"local_steps": 1}, RMFL: {"local_steps": 1, "beta": 0}}
"""Hyperparameters with which each algorithm is gradient descent."""


def train(cls, problem, rounds, **hyper):
    """Return the global models, beginning with the initial one."""
    result = run(cls, problem, rounds, **hyper)
    return np.array([problem.initial, *(get_models(result, "server")[version + 1] for version in range(rounds))])


def run(cls, problem, rounds, **hyper):
    """Simulate at least `rounds` rounds, each of which takes about 50 ms without encryption."""
    horizon = 0.1 + rounds * (0.06 + 3 * hyper.get("encryption_time", 0))
    return solve(cls, cls.Hyper(**ONE_STEP[cls] | hyper), workers=len(problem.parts), problem=problem, horizon=horizon)[
        0
    ]


def build_identical_workers(workers):
    """Return a problem on which gradient descent multiplies the error by 0.9 in every step."""
    problem = Quadratic(workers, curvature=(1, 1))
    problem.optimum[:] = 0
    return problem


@pytest.mark.parametrize("cls", ONE_STEP)
def test_sign_flip_reverses_the_mean_but_not_robust_rules(cls):
    """With 2 of 7 gradients multiplied by -6, the mean is (5 - 12) / 7 = -1 times the true gradient."""
    problem, attack = build_identical_workers(7), {"faulty": 2, "attack_scale": 6}
    np.testing.assert_allclose(train(cls, problem, 5, **attack)[5], 1.1**5 * problem.initial, atol=1e-4)
    for rule in ROBUST:
        np.testing.assert_allclose(train(cls, problem, 5, **attack, **rule)[5], 0.9**5 * problem.initial, atol=1e-5)


def test_median_breaks_down_with_a_faulty_majority():
    problem = build_identical_workers(7)
    for faulty, factor in (3, 0.9), (4, 1.1):
        models = train(SSGD, problem, 3, aggregator="median", faulty=faulty)
        np.testing.assert_allclose(models[3], factor**3 * problem.initial, atol=1e-5)


def test_noise_attack_enters_the_mean_but_not_robust_rules():
    problem, attack = build_identical_workers(8), {"faulty": 2, "attack": "noise", "attack_scale": 50}
    assert train(FedAvg, problem, 1, **attack)[1].std() == pytest.approx(50 * np.sqrt(2) / 8, rel=0.1)
    for rule in ROBUST:
        np.testing.assert_allclose(train(FedAvg, problem, 1, **attack, **rule)[1], 0.9 * problem.initial, atol=1e-5)


def test_krum_rejects_workers_with_flipped_labels():
    def compute_loss(flip_labels, **hyper):
        workload = Workload("digits", "softmax", batch_size=16, lr=0.2, flip_labels=flip_labels)
        result = trial(FedAvg, FedAvg.Hyper(**hyper), workers=7, horizon=3, workload=workload)
        objective = result.objective
        return objective.compute_scores(objective.evaluate(result.snapshots[-1].model, 0, 359)).loss

    clean = compute_loss(0)
    assert compute_loss(2) > 1.5 * clean
    assert compute_loss(2, aggregator="krum", krum_keep=5) == pytest.approx(clean, rel=0.1)


def test_worker_momentum_with_the_mean_equals_server_momentum():
    heavy_ball = train(SSGD, Quadratic(3, replace(WORKLOAD, momentum=0.9)), 8)
    np.testing.assert_allclose(train(SSGD, Quadratic(3), 8, worker_momentum=0.9), heavy_ball, atol=1e-5)
    np.testing.assert_allclose(train(FedAvg, Quadratic(3), 8, worker_momentum=0.9), heavy_ball, atol=1e-5)
    np.testing.assert_allclose(train(FedAvg, Quadratic(3), 8, server_optimiser="fedavgm"), heavy_ball, atol=1e-5)
    assert np.abs(train(SSGD, Quadratic(3), 8) - heavy_ball).max() > 0.5


def test_worker_momentum_reduces_the_noise_of_krum():
    """Krum keeps the full noise of one worker, which momentum reduces by sqrt((1 - mu) / (1 + mu))."""

    class Noisy(ConstantGradient):
        rng = np.random.default_rng(0)

        def exact_grad(self, model, rank):
            return 1 + self.rng.normal(0, 3, self.dimension)

    for momentum in 0.0, 0.9:
        models = train(SSGD, Noisy(5), 40, aggregator="krum", faulty=1, attack_scale=5, worker_momentum=momentum)
        steps = (models[30:-1] - models[31:]) / WORKLOAD.lr * (1 - momentum)
        assert steps.mean() == pytest.approx(1, abs=0.12)
        assert steps.std() == pytest.approx(3 * np.sqrt((1 - momentum) / (1 + momentum)), rel=0.1)


@pytest.mark.parametrize("cls", [FedAvg, FedProx])
@pytest.mark.parametrize(
    ("name", "steps"),
    [
        ("fedadagrad", [1, 1 / np.sqrt(2), 1 / np.sqrt(3)]),
        ("fedadam", [(1 - 0.9**t) / np.sqrt(1 - 0.5**t) for t in (1, 2, 3)]),
        ("fedyogi", [0.1 / np.sqrt(0.5), 0.19]),  # v grows by D^2 / 2 until it reaches D^2
    ],
)
def test_adaptive_steps_do_not_depend_on_the_size_of_the_gradient(cls, name, steps):
    problem = ConstantGradient(2)
    problem.direction[:] = np.geomspace(0.1, 10, problem.dimension)
    hyper = {"server_lr": 0.5, "server_tau": 1e-9} | ({} if name == "fedadagrad" else {"server_beta2": 0.5})
    models = train(cls, problem, len(steps), server_optimiser=name, **hyper)
    np.testing.assert_allclose(-np.diff(models, axis=0), 0.5 * np.outer(steps, np.ones(problem.dimension)), rtol=1e-3)


@pytest.mark.parametrize(("cls", "scale"), [(SSGD, WORKLOAD.lr), (FedAvg, 1), (FedProx, 1)])
def test_clipping_applies_to_each_update(cls, scale):
    problem = ConstantGradient(3)
    unit = problem.direction / np.linalg.norm(problem.direction, axis=1, keepdims=True)
    clipped = train(cls, problem, 1, dp_clip=0.5)[1]
    np.testing.assert_allclose(problem.initial - clipped, scale * 0.5 * unit.mean(axis=0), atol=1e-6)
    np.testing.assert_allclose(train(cls, problem, 1, dp_clip=100), train(cls, problem, 1), atol=1e-6)


@pytest.mark.parametrize("workers", [1, 9])
def test_privacy_noise_is_independent_across_workers_and_rounds(workers):
    models = train(FedAvg, ConstantGradient(workers, strength=0), 4, dp_clip=0.5, dp_noise=3)
    assert np.diff(models, axis=0).std() == pytest.approx(1.5 / np.sqrt(workers), rel=0.05)
    assert (models[4] - models[0]).std() == pytest.approx(2 * 1.5 / np.sqrt(workers), rel=0.1)


@pytest.mark.parametrize("cls", ONE_STEP)
def test_encryption_costs_bytes_and_time_but_not_accuracy(cls):
    models = 2 if cls is RMFL else 1
    plain, longer, slower = (
        run(cls, Quadratic(2), 4, **costs)
        for costs in ({}, {"ciphertext_expansion": 2.5}, {"encryption_time": 0.2, "decryption_time": 0.05})
    )
    assert len({get_models(result, "server")[4].tobytes() for result in (plain, longer, slower)}) == 1
    for first, second in zip(plain.messages[:8], longer.messages, strict=False):
        assert second["bytes"] - first["bytes"] == pytest.approx(1.5 * models * 2600, abs=16)
    assert slower.snapshots[4].time - plain.snapshots[4].time == pytest.approx(4 * 0.25 * models, abs=0.01)


def test_subclass_may_bring_its_own_hyperparameters_and_server():
    @dataclass(frozen=True)
    class Unrelated:
        local_steps: int = 1
        fraction: float = 0.5

    class OwnHyper(FedAvg):
        Hyper = Unrelated

    class OwnServer(FedAvg):
        async def server(self, node):
            clients = self.choose(node)
            await node.broadcast(clients, "model", node.initial_model())
            node.snapshot(weighted_mean([update.vector for update in await node.gather("trained", clients)]), 1)
            await node.sleep(10)

    cases = (FedAvg, fedavg.Hyper(1, 0.5)), (OwnHyper, Unrelated()), (OwnServer, fedavg.Hyper(1, 0.5))
    assert len({get_models(solve(*case, horizon=0.2)[0], "server")[1].tobytes() for case in cases}) == 1
