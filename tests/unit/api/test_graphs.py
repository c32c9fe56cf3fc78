"""Tests for communication graphs and mixing weights."""

import numpy as np
import pytest

from testbed.api import GraphKind, build_graph, build_ring, mixing_weights

SITES = [["a1", "a2", "a3"], ["b1"], ["c1", "c2"], ["d1"]]


def test_ring_and_exponential_neighbours() -> None:
    assert build_graph("ring", SITES)["b1"] == ["a3", "c1"]
    assert build_graph("ring", SITES)["a1"] == ["a2", "d1"]
    assert build_graph("exponential", SITES)["a1"] == ["a2", "a3", "c2", "d1"]  # offsets 1 and 2
    assert build_ring("abcde", [1, 3], closed=False) == {"a": ["b", "d"], "b": ["a", "c", "e"], "c": ["b", "d"],
                                                   "d": ["a", "c", "e"], "e": ["b", "d"]}  # fmt: skip


def test_sites_graph_connects_site_heads() -> None:
    graph = build_graph("sites", SITES)
    assert graph["a2"] == ["a1", "a3"] and graph["a1"] == ["a2", "a3", "b1", "d1"]
    assert graph["b1"] == ["a1", "c1"] and graph["c2"] == ["c1"]


@pytest.mark.parametrize("topology", ["ring", "exponential", "sites", "complete"])
@pytest.mark.parametrize("sites", [SITES, [["a"]], [["a"], ["b"]], [["a", "b", "c"]]])
def test_mixing_matrix_is_doubly_stochastic_with_spectral_gap(topology: GraphKind, sites: list[list[str]]) -> None:
    """The matrix of weights is symmetric, its rows sum to 1, and its second eigenvalue is below 1."""
    graph, workers = build_graph(topology, sites), [worker for site in sites for worker in site]
    matrix = np.array([[mixing_weights(graph, a).get(b, 0.0) for b in workers] for a in workers])
    matrix += np.diag(1 - matrix.sum(axis=1))
    np.testing.assert_array_equal(matrix, matrix.T)
    assert matrix.min() >= 0 and (np.diag(matrix) > 0).all()
    assert sorted(np.abs(np.linalg.eigvalsh(matrix)))[:-1] == pytest.approx([0] * (len(workers) - 1), abs=0.95)


def test_metropolis_weights() -> None:
    assert mixing_weights(build_ring("abcd"), "a") == {"b": 1 / 3, "d": 1 / 3}
    assert mixing_weights(build_graph("sites", SITES), "c2") == {"c1": 1 / 4}  # c1 has degree 3
