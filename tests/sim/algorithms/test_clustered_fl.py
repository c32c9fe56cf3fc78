"""Tests for clustered federated learning."""

import numpy as np
import pytest

from algorithms.clustered_fl import ClusteredFL, Hyper
from algorithms.fedavg import FedAvg
from tests.support.quadratic import Quadratic, get_models, get_notes, solve

GROUPS = [0, 0, 1, 2, 1, 2]


def run(**hyper):
    """Train on three groups of workers, each with a common optimum. Also return the final model of each worker."""
    problem = Quadratic(6, curvature=(1, 1))
    problem.optimum = problem.optimum[GROUPS]
    result = solve(ClusteredFL, Hyper(**hyper), workers=6, problem=problem, horizon=8)[0]
    last = {snapshot.node: snapshot.model for snapshot in result.snapshots}
    return result, problem, np.array([last[f"w{rank + 1}"] for rank in range(6)])


def test_finds_the_groups_and_their_optima():
    result, problem, models = run(clusters=3)
    np.testing.assert_allclose(models, problem.optimum, atol=1e-4)
    clusters = [get_notes(result, "cluster", f"w{rank + 1}")[-1] for rank in range(6)]
    assert len(set(clusters)) == len(set(zip(clusters, GROUPS, strict=True))) == 3


def test_one_model_ends_between_the_groups():
    _, problem, models = run(clusters=1)
    np.testing.assert_allclose(models, np.tile(problem.optimum.mean(axis=0), (6, 1)), atol=1e-4)


@pytest.mark.parametrize("hyper", [{}, {"server_optimiser": "fedavgm"}])
def test_one_cluster_is_fedavg(hyper):
    result, expected = (
        solve(ClusteredFL, Hyper(1, **hyper), horizon=2)[0],
        solve(FedAvg, FedAvg.Hyper(**hyper), horizon=2)[0],
    )
    np.testing.assert_array_equal(get_models(result, "w1")[5], get_models(expected, "server")[5])


def test_seeds_all_clusters_if_rounds_have_too_few_updates():
    result = run(clusters=3, fraction=0.34)[0]
    assert [round(row["bytes"] / 2600) for row in result.messages if row["source"] == "server"][:8:2] == [1, 2, 3, 3]
