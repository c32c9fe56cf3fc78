"""Graphs of workers and their weights."""

from __future__ import annotations

import numpy as np
import pytest

from testbed.api import GraphKind, graph_of, mixing_weights, ring

SITES = [["a1", "a2", "a3"], ["b1"], ["c1", "c2"], ["d1"]]


def test_a_ring_goes_through_the_sites_and_more_edges_reach_further() -> None:
    assert graph_of("ring", SITES)["b1"] == ["a3", "c1"]
    assert graph_of("ring", SITES)["a1"] == ["a2", "d1"]
    assert graph_of("exponential", SITES)["a1"] == ["a2", "a3", "c2", "d1"]  # 1 and 2 places
    assert ring("abcde", [1, 3], closed=False) == {"a": ["b", "d"], "b": ["a", "c", "e"], "c": ["b", "d"],
                                                   "d": ["a", "c", "e"], "e": ["b", "d"]}  # fmt: skip


def test_one_of_each_site_knows_the_sites_beside_it() -> None:
    graph = graph_of("sites", SITES)
    assert graph["a2"] == ["a1", "a3"] and graph["a1"] == ["a2", "a3", "b1", "d1"]
    assert graph["b1"] == ["a1", "c1"] and graph["c2"] == ["c1"]


@pytest.mark.parametrize("kind", ["ring", "exponential", "sites", "complete"])
@pytest.mark.parametrize("sites", [SITES, [["a"]], [["a"], ["b"]], [["a", "b", "c"]]])
def test_averages_keep_the_sum_and_end_in_agreement(kind: GraphKind, sites: list[list[str]]) -> None:
    """The matrix of weights is symmetric, its rows sum to 1, and its second eigenvalue is below 1."""
    graph, workers = graph_of(kind, sites), [worker for site in sites for worker in site]
    matrix = np.array([[mixing_weights(graph, one).get(other, 0.0) for other in workers] for one in workers])
    matrix += np.diag(1 - matrix.sum(axis=1))
    np.testing.assert_array_equal(matrix, matrix.T)
    assert matrix.min() >= 0 and (np.diag(matrix) > 0).all()
    assert sorted(np.abs(np.linalg.eigvalsh(matrix)))[:-1] == pytest.approx([0] * (len(workers) - 1), abs=0.95)


def test_weights_on_a_ring_are_a_third_and_fall_where_a_neighbour_has_more() -> None:
    assert mixing_weights(ring("abcd"), "a") == {"b": 1 / 3, "d": 1 / 3}
    assert mixing_weights(graph_of("sites", SITES), "c2") == {"c1": 1 / 4}  # c1 knows b1, c2 and d1
