"""Every built-in algorithm that draws peers meets them all, in no fixed order, whatever the size of the model."""

import math
from collections import defaultdict
from dataclasses import fields
from itertools import combinations
from typing import Any

import numpy as np
import pytest

from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import star, two_racks
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import Jitter
from tests.support.marks import mark_exhaustive
from tests.support.model_sizes import LINK, SIZES, solve_at_size
from tests.support.quadratic import load_builtin

pytestmark = pytest.mark.parametrize("size", mark_exhaustive(SIZES, keep={10_000_000}))

LAN = Channel(1e9, 50e-6)
TRIANGLE_WITH_TAIL = (*combinations(("w1", "w2", "w3"), 2), ("w1", "w4"))
ODD_RING = (("w1", "w2"), ("w2", "w3"), ("w3", "w4"), ("w4", "w5"), ("w5", "w1"))
GRAPHS = {
    "three": ("complete", [2] * 3, {}),
    "four": ("complete", [3] * 4, {}),
    "eight": ("complete", [7] * 8, {}),
    "racks": ("complete", [3] * 4, {"network": two_racks(4, LAN, (LINK, LINK)), "jitter": Jitter("lognormal", 0.1)}),
    "sites": ("sites", [3, 2, 2] * 2, {"network": two_racks(6, LINK, (LINK, LINK))}),
    "tail": (TRIANGLE_WITH_TAIL, [3, 2, 2, 1], {}),
    "odd ring": (ODD_RING, [2] * 5, {}),
}
"""Graphs that are not bipartite, with each worker's number of neighbours and the settings of the run."""


def run(name: str, hyper: dict[str, Any], size: int, periods: int = 100, **settings: Any) -> Trial:
    algorithm = load_builtin(name)
    result, _ = solve_at_size(algorithm, algorithm.Hyper(**hyper), size, periods, **settings)
    return result


def list_partners(result: Trial, note: str) -> dict[str, list[str]]:
    partners = defaultdict(list)
    for row in result.notes:
        if row["name"] == note:
            partners[row["node"]].append(row["peer"])
    return partners


def list_recipients(result: Trial, tag: str) -> dict[str, list[str]]:
    recipients = defaultdict(list)
    for row in sorted(result.messages, key=lambda row: row["sent"]):
        if row["tag"].startswith(tag):
            recipients[row["source"]].append(row["target"])
    return recipients


def measure_recurrence(peers: list[str], lag: int) -> float:
    """Return the fraction of the draws that equal the one `lag` draws earlier."""
    return float(np.mean(np.array(peers[lag:]) == np.array(peers[:-lag])))


def assert_mixes(peers: list[str], num_neighbours: int) -> None:
    """Require all neighbours, repeats within three standard errors of a uniform choice, and no fixed cycle."""
    assert len(peers) >= 30
    assert len(set(peers)) == num_neighbours
    chance = 1 / num_neighbours
    standard_error = math.sqrt(chance * (1 - chance) / len(peers))
    assert measure_recurrence(peers, 1) <= chance + 3 * standard_error
    for lag in range(7, 13):  # a cycle of up to 12 draws would have a recurrence of 1 at one of these lags
        assert measure_recurrence(peers, lag) <= (chance + 1) / 2


@pytest.mark.parametrize("case", mark_exhaustive(GRAPHS, keep={"three", "four", "tail"}))
@pytest.mark.slow
def test_adpsgd_on_graphs_that_are_not_bipartite(case: str, size: int) -> None:
    graph, degrees, settings = GRAPHS[case]
    result = run("adpsgd", {"graph": graph}, size, periods=200, workers=len(degrees), **settings)
    partners = list_partners(result, "averaged")
    for number, degree in enumerate(degrees, 1):
        assert_mixes(partners[f"w{number}"], degree)


@pytest.mark.exhaustive
def test_active_workers_of_adpsgd(size: int) -> None:
    partners = list_partners(run("adpsgd", {"passive": "w1"}, size), "averaged")
    assert_mixes(partners["w2"], 2)
    assert_mixes(partners["w4"], 2)


@pytest.mark.parametrize("name", mark_exhaustive(["netmax", "adpsgd_pull"]))
def test_pulls_over_equal_links(name: str, size: int) -> None:
    note = {"netmax": "weight", "adpsgd_pull": "averaged"}[name]
    partners = list_partners(run(name, {}, size), note)
    assert len(partners) == 4
    for peers in partners.values():
        assert_mixes(peers, 3)


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("name", "hyper", "tag"),
    [("noloco", {"local_steps": 1}, "swap"), ("divshare", {"local_steps": 2, "receivers": 1}, "fragment 0")],
)
def test_recipients_of_pushes(name: str, hyper: dict[str, int], tag: str, size: int) -> None:
    recipients = list_recipients(run(name, hyper, size), tag)
    assert len(recipients) == 4
    for peers in recipients.values():
        assert_mixes(peers, 3)


@pytest.mark.exhaustive
@pytest.mark.parametrize("generator", ["smart", "random"])
def test_groups_of_prague(generator: str, size: int) -> None:
    result = run("prague", {"size": 2, "generator": generator}, size)
    partners = defaultdict(dict)
    for row in result.messages:
        if row["tag"].startswith("P-Reduce"):
            group = row["tag"].partition("\0")[0]
            partners[row["source"]][group] = row["target"]
    assert len(partners) == 4
    for by_group in partners.values():
        assert_mixes(list(by_group.values()), 3)


def list_options(name: str) -> set[str]:
    return {option.name for option in fields(load_builtin(name).Hyper)}


SAMPLE_CLIENTS = [name for name in BUILTIN_ALGORITHMS if "fraction" in list_options(name)]


@pytest.mark.parametrize("name", mark_exhaustive(SAMPLE_CLIENTS, keep={"fedavg"}))
def test_sampled_clients(name: str, size: int) -> None:
    hyper = {"fraction": 0.25}
    if "local_steps" in list_options(name):
        hyper["local_steps"] = 1
    result = run(name, hyper, size, periods=200, network=star([(LINK, LINK)] * 4))
    clients = [row["source"] for row in result.messages if row["target"] == "server" and row["bytes"] >= size]
    assert_mixes(clients, 4)
