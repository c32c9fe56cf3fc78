"""Tests for fair ASGD."""

import numpy as np

from algorithms.fair_asgd import FairASGD
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, get_models, solve

SPEEDS = (1.0, 1.3, 1.7, 2.1, 4.1)


def test_update_counts_differ_by_at_most_one() -> None:
    problem = ConstantGradient(5, strength=0.1)
    result, _ = solve(FairASGD, workers=5, problem=problem, speeds=SPEEDS)
    history = get_models(result, "server")
    assert len(history) > 50 and {version % 5 for version in history} == {0, 1, 2, 3, 4}
    for version, model in history.items():
        counts = np.linalg.lstsq(problem.direction.T, (problem.initial - model) / (WORKLOAD.lr / 5), rcond=None)[0]
        rounds, extra = divmod(version, 5)
        np.testing.assert_allclose(
            sorted(counts, reverse=True), [rounds + 1] * extra + [rounds] * (5 - extra), atol=1e-2
        )
