"""FedProx with FedNova, SCAFFOLD with momentum, and FedBuff: what unequal data and speeds do to them."""

from __future__ import annotations

import dataclasses

import numpy as np
import pytest

from algorithms.fedavg import FedAvg
from algorithms.fedavg import Hyper as FedAvgHyper
from algorithms.fedbuff import FedBuff
from algorithms.fedbuff import Hyper as FedBuffHyper
from algorithms.fedprox import FedProx
from algorithms.fedprox import Hyper as FedProxHyper
from algorithms.scaffold import SCAFFOLD
from algorithms.scaffold import Hyper as ScaffoldHyper
from testbed.api import Algorithm
from tests.sim.peers import Pushed
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, models, notes, solve

RATE, SPEEDS = 0.2, (1.0, 1.0, 2.0, 5.0)


def problem(**changes: float) -> Quadratic:
    return Quadratic(4, dataclasses.replace(WORKLOAD, lr=RATE, **changes), curvature=(0.5, 1.5))


def between(weights: Reference) -> Reference:
    """Where x = the mean of all x + w_i (b_i - x), which is where the mean of all w_i (b_i - x) is 0."""
    return (weights * problem().optimum).sum(axis=0) / weights.sum(axis=0)


def way(steps: list[int], rate: float = RATE) -> Reference:
    """How much of the way to its own optimum local steps take each worker."""
    shares: Reference = 1 - (1 - rate * problem().curvature) ** np.array(steps)[:, None]
    return shares


def rest(kind: type[Algorithm], hyper: object, speeds: tuple[float, ...] = (), seconds: float = 16.0) -> Reference:
    left, _ = solve(kind, hyper, problem=problem(), speeds=speeds, horizon=seconds)
    shown = models(left, "server")
    return shown[max(shown)].astype(np.float64)


def test_fedprox_with_all_steps_and_no_pull_is_fedavg() -> None:
    ours, _ = solve(FedProx, FedProxHyper(3, proximal=0.0, partial=False), speeds=SPEEDS)
    theirs, _ = solve(FedAvg, FedAvgHyper(3), speeds=SPEEDS)
    for version in (1, 2, 10):
        np.testing.assert_allclose(models(ours, "server")[version], models(theirs, "server")[version], atol=1e-5)


def test_slow_workers_take_fewer_steps() -> None:
    left, _ = solve(FedProx, FedProxHyper(10), speeds=SPEEDS)
    taken = [notes(left, "steps", f"w{rank + 1}") for rank in range(4)]
    assert [own[0] for own in taken] == [10] * 4
    assert [set(own[1:]) for own in taken] == [{10}, {10}, {5}, {2}]


def test_more_steps_pull_the_model_and_fednova_lets_all_count_the_same() -> None:
    """Steps 10, 10, 5 and 2: worker i goes the way w_i, and with FedNova the mean way of its steps."""
    taken = [10, 10, 5, 2]
    pulled, fair = way(taken), way(taken) / np.array(taken)[:, None]
    plain = FedProxHyper(10, proximal=0.0)
    np.testing.assert_allclose(rest(FedProx, plain, SPEEDS), between(pulled), atol=2e-4)
    nova = dataclasses.replace(plain, normalise=True)
    np.testing.assert_allclose(rest(FedProx, nova, SPEEDS), between(fair), atol=2e-4)
    off = [np.mean((between(weights) - between(problem().curvature)) ** 2) for weights in (fair, pulled)]
    assert off[0] < off[1]


@pytest.mark.parametrize(("momentum", "proximal", "way"), [
    (0.0, 0.0, 3.0),
    (0.5, 0.0, 1 + 1.5 + 1.75),  # m v + 1, over and over
    (0.0, 0.5, 1 + 0.9 + 0.81),  # a = (1 - lr rho) a + 1
])  # fmt: skip
def test_fednova_counts_what_a_gradient_does_to_the_model(momentum: float, proximal: float, way: float) -> None:
    """Two workers with gradients that are the same everywhere take 3 steps and one."""
    same = Pushed(2, strength=0.1)
    same.workload = dataclasses.replace(WORKLOAD, lr=RATE, momentum=momentum)
    hyper = FedProxHyper(3, proximal, normalise=True)
    left, _ = solve(FedProx, hyper, workers=2, problem=same, speeds=(1.0, 3.0), horizon=3.0)
    first, second, third = (models(left, "server")[version] for version in (1, 2, 3))
    np.testing.assert_allclose(same.initial - first, RATE * way * same.direction.mean(axis=0), atol=1e-5)
    for before, after in ((first, second), (second, third)):
        moved = RATE * (way + 1) / 2 * same.direction.mean(axis=0)
        np.testing.assert_allclose(before - after, moved, atol=1e-5)


@pytest.mark.parametrize("momentum", [0.0, 0.5])
def test_scaffold_rests_at_the_optimum_and_fedavg_does_not(momentum: float) -> None:
    optimum = between(problem().curvature)
    np.testing.assert_allclose(rest(SCAFFOLD, ScaffoldHyper(5, momentum=momentum)), optimum, atol=2e-4)
    assert np.abs(rest(FedAvg, FedAvgHyper(5)) - optimum).max() > 0.1


def test_momentum_alone_rests_where_shorter_local_steps_do() -> None:
    """With G = 0, a local step is one with the rate (1 - m) lr."""
    found = rest(SCAFFOLD, ScaffoldHyper(5, control=False, momentum=0.75))
    np.testing.assert_allclose(found, between(way([5] * 4, RATE / 4)), atol=2e-4)


def test_scaffold_begins_as_fedavg_and_then_corrects_every_step() -> None:
    """The first correction is the mean gradient of the first round, of all workers less one's own."""
    left, found = solve(SCAFFOLD, ScaffoldHyper(3), problem=problem())
    shown, start = models(left, "server"), problem().initial.astype(np.float64)
    trained = np.array([found.after(start, rank, 3) for rank in range(4)])
    np.testing.assert_allclose(shown[1], trained.mean(axis=0), atol=1e-5)
    own = (start - trained) / (3 * RATE)
    corrected = np.tile(trained.mean(axis=0), (4, 1))
    for _ in range(3):
        slopes = np.array([found.slope(model, rank) for rank, model in enumerate(corrected)])
        corrected = corrected - RATE * (slopes - own + own.mean(axis=0))
    np.testing.assert_allclose(shown[2], corrected.mean(axis=0), atol=1e-5)


def test_fedbuff_steps_along_so_many_changes_with_less_weight_for_late_ones() -> None:
    """Gradients are the same everywhere, so a change tells only how many steps it is of."""
    same = Pushed(4, strength=0.1)
    left, _ = solve(FedBuff, FedBuffHyper(3, buffer=3, server_lr=0.5), problem=same, speeds=(1.0, 1.3, 1.7, 9.1))
    came = [row for row in left.notes if row["name"] == "staleness"]
    assert {0, 1} < {row["value"] for row in came}
    model, shown = same.initial.astype(np.float64), models(left, "server")
    for version in range(1, 30):
        for row in came[3 * version - 3 : 3 * version]:
            change = 3 * WORKLOAD.lr * same.direction[int(row["peer"][1:]) - 1]
            model = model - 0.5 / 3 * change / np.sqrt(1 + row["value"])
        np.testing.assert_allclose(shown[version], model, atol=1e-4)
