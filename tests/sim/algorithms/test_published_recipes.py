"""The five core algorithms against `torch.optim.SGD`, with the momentum, weight decay and schedule of our studies."""

from dataclasses import replace

import numpy as np
import pytest
import torch

from testbed.compute.replicas import LatestReplicas, list_models
from testbed.engines.sim.trial import trial
from testbed.record.tables import MEAN
from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from tests.support.quadratic import get_models, get_notes, load_builtin
from tests.support.small_runs import make_small_run

PLAIN = Workload("digits", "softmax", batch_size=16, lr=0.1, partition={"quantity": 1.0})
MOMENTUM = 0.9
WEIGHT_DECAY = 0.05
DROP = 6
"""Batches per worker after which the learning rate is divided by ten."""


def run(name, workers, seconds, **hyper):
    drops = ((DROP * workers * PLAIN.batch_size, 0.1),)
    workload = replace(PLAIN, momentum=MOMENTUM, weight_decay=WEIGHT_DECAY, lr_drops=drops)
    cls = load_builtin(name)
    return trial(cls, cls.Hyper(**hyper), workers=workers, workload=workload, horizon=seconds, score="average")


class PlainLoop:
    """Steps on the mean gradient of some workers. Only the gradient of the loss comes from the testbed."""

    def __init__(self, workers, ranks):
        self.objective = Objective(PLAIN, workers, seed=1)
        self.ranks = ranks
        self.steps = 0
        self.weights = torch.tensor(self.objective.initial)
        self.optimiser = torch.optim.SGD([self.weights], PLAIN.lr, MOMENTUM, weight_decay=WEIGHT_DECAY)

    def train(self, model, steps):
        self.weights.copy_(torch.tensor(model))
        for _ in range(steps):
            if self.steps == DROP:
                self.optimiser.param_groups[0]["lr"] /= 10
            self.weights.grad = torch.stack([self._compute_gradient(rank) for rank in self.ranks]).mean(0)
            self.optimiser.step()
            self.steps += 1
        return self.weights.numpy().copy()

    def _compute_gradient(self, rank):
        gradient, _ = self.objective.gradient(self.weights.numpy(), rank, self.steps * PLAIN.batch_size)
        return torch.tensor(gradient)


def assert_close(actual, expected):
    np.testing.assert_allclose(actual, expected, rtol=0, atol=2e-6)


@pytest.mark.parametrize(("name", "workers", "node"), [("ssgd", 3, "server"), ("adpsgd", 1, "w1"), ("netmax", 1, "w1")])
def test_each_version_is_one_step(name, workers, node):
    history = get_models(run(name, workers, 0.7), node)
    loop = PlainLoop(workers, range(workers))
    model = loop.objective.initial
    for version in range(1, 2 * DROP):
        model = loop.train(model, 1)
        assert_close(history[version], model)


def test_fedavg_resets_momentum_and_weights_by_samples():
    """The rate drops in the middle of the second round."""
    history = get_models(run("fedavg", 3, 0.5, local_steps=4), "server")
    loops = [PlainLoop(3, [rank]) for rank in range(3)]
    sizes = [len(part) for part in loops[0].objective.parts]
    assert max(sizes) > 1.2 * min(sizes)
    model = loops[0].objective.initial
    for version in range(1, 4):
        for loop in loops:
            loop.optimiser.state.clear()
        model = np.average([loop.train(model, 4) for loop in loops], axis=0, weights=sizes)
        assert_close(history[version], model)


def test_nbsync_keeps_momentum_and_is_scored_by_the_trained_model():
    result = run("nbsync", 1, 0.5)
    history = get_models(result, "server")
    averages = get_models(result, MEAN)
    steps = [int(count) for count in get_notes(result, "steps")]
    loop = PlainLoop(1, [0])
    # The first two updates are parts of one trajectory, so neither is stale.
    previous = loop.train(loop.objective.initial, steps[0])
    model = loop.train(previous, steps[1])
    for version in range(3, 9):
        trained = loop.train(previous, steps[version - 1])
        update = trained - previous
        previous = model
        model = model + update
        assert_close(history[version], model)
        assert_close(averages[version], trained)
    assert loop.steps > DROP


@pytest.mark.parametrize("name", ["adpsgd", "netmax"])
def test_gossip_is_scored_by_the_mean_of_the_latest_models(name):
    result = run(name, 3, 0.5)
    replicas = LatestReplicas(make_small_run(name))
    latest = {}
    for snapshot in result.snapshots:
        replicas.add(snapshot)
        latest[snapshot.node] = snapshot.model
    scored, distance = list_models(replicas.capture(0.5, samples=0))[0]
    assert scored.node == MEAN and distance > 0.01
    assert_close(scored.model, (latest["w1"] + latest["w2"] + latest["w3"]) / 3)
