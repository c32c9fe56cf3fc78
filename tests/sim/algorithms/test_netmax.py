"""NetMax: the policy against the algebra of its paper, the workers against the policy."""

from __future__ import annotations

import dataclasses
from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.optimize import linprog

from algorithms import netmax
from algorithms.netmax import (
    Hyper,
    Matrix,
    NetMax,
    Plan,
    best_plan,
    completed,
    connected,
    fewest_idle,
    mixing,
    most_even,
)
from testbed.network.model import Channel
from testbed.network.presets import UNSHAPED, mesh, star
from tests.sim.peers import Pushed, apart, start
from tests.support.quadratic import WORKLOAD, Quadratic, models, notes, solve

LR = 0.1


def racks(slower: float) -> Matrix:
    """Two racks of four, 0.05 s within and 0.5 s across, steps of 0.1 s, one link across slower."""
    pulls = np.full((8, 8), 0.5)
    pulls[:4, :4] = pulls[4:, 4:] = 0.05
    pulls[0, 4] = pulls[4, 0] = 0.5 * slower
    seconds = np.maximum(pulls, 0.1)
    np.fill_diagonal(seconds, 0.1)
    return seconds


def exact_plan(times: Matrix, hyper: Hyper) -> Plan | None:
    """A plan whose workers take equally long to the last digit, as the paper has it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(netmax, "SLACK", 0.0)
        return best_plan(times, hyper)


def expected_mixing(chances: Matrix, step: float, linked: Matrix) -> tuple[Matrix, Matrix]:
    """E[D^T D] and E[D] by adding up every pair that a global step may be of."""
    size = len(chances)
    square, plain = np.zeros((size, size)), np.zeros((size, size))
    for i in range(size):
        for m in range(size):
            d = np.eye(size)
            if m != i and linked[i, m]:
                weight = step * (linked[i, m] + linked[m, i]) / (2 * chances[i, m]) if chances[i, m] else 0.0
                d[i, m] += weight
                d[i, i] -= weight
            square += chances[i, m] / size * d.T @ d
            plain += chances[i, m] / size * d
    return square, plain


seconds = (
    st.lists(st.floats(0.01, 20.0), min_size=25, max_size=25)
    .map(lambda values: np.array(values).reshape(5, 5))
    .map(lambda times: np.maximum(times, np.diag(times)[:, None]))  # no pull is done before the gradient
)


@settings(max_examples=40, deadline=None)
@given(seconds, st.booleans())
def test_a_plan_keeps_its_constraints_and_its_matrix_is_doubly_stochastic(times: Matrix, prune: bool) -> None:
    found = exact_plan(times, Hyper(grid=6, prune=prune))
    if found is None:
        return
    both = found.linked + found.linked.T
    off = ~np.eye(5, dtype=bool)
    assert np.allclose(found.chances.sum(axis=1), 1) and found.chances.min() >= 0
    assert (found.chances >= found.lr_rho * both * found.linked - 1e-7).all()
    assert np.abs(found.chances[off & (found.linked == 0)]).max(initial=0.0) < 1e-9
    means = (times * found.chances).sum(axis=1)
    assert np.allclose(means, means[0], rtol=1e-5)
    used = off & (found.linked > 0)
    assert (found.lr_rho * both[used] / (2 * found.chances[used]) <= 0.5 + 1e-6).all()
    square, plain = expected_mixing(found.chances, found.lr_rho, found.linked)
    matrix = mixing(found.chances, found.lr_rho, found.linked)
    np.testing.assert_allclose(matrix, square, atol=1e-9)
    np.testing.assert_allclose(matrix, matrix.T, atol=1e-12)
    assert matrix.min() >= -1e-7 and np.allclose(matrix.sum(axis=1), 1)
    values = np.linalg.eigvalsh(matrix)
    assert values[-1] == pytest.approx(1) and 0 < values[-2] < 1
    np.testing.assert_allclose(plain.sum(axis=0), 1, atol=1e-9)  # the mean is kept in expectation
    assert found.cost == pytest.approx(means[0] / 5 * np.log(0.01) / np.log(values[-2]), rel=1e-5)


@settings(max_examples=40, deadline=None)
@given(seconds, st.floats(0.02, 0.98), st.floats(0.5, 1.5))
def test_a_plan_solves_the_linear_programme(times: Matrix, part: float, length: float) -> None:
    """It is as seldom idle as what a general solver finds, and feasible in the same cases."""
    linked, lr_rho = 1 - np.eye(5), part * 0.5 / 4
    mean = length * float(np.median(times))
    found, feasible = fewest_idle(times, linked, np.array([lr_rho]), np.array([mean]))
    rows = np.kron(np.eye(5), np.ones(5))  # row i adds up the chances of worker i
    taken = rows * times.ravel()
    literal = linprog(
        np.eye(5).ravel(), A_eq=rows, b_eq=np.ones(5),
        A_ub=np.vstack([taken, -taken]), b_ub=np.repeat([mean, -(1 - 2 * netmax.SLACK) * mean], 5),
        bounds=np.stack([(2 * lr_rho * linked).ravel(), np.ones(25)], axis=1),
    )  # fmt: skip
    assert feasible[0] == literal.success
    if literal.success:
        assert np.trace(found[0]) == pytest.approx(literal.fun, abs=1e-6)
        means = (found[0] * times).sum(axis=1)
        assert means.max() <= mean * (1 + 1e-6) and means.min() >= (1 - 2 * netmax.SLACK) * mean * (1 - 1e-6)
        assert (found[0] >= 2 * lr_rho * linked - 1e-9).all() and np.allclose(found[0].sum(axis=1), 1)


def test_of_many_solutions_a_plan_is_the_most_even_one() -> None:
    """Pulls take 1, 2 and 3 s, and 11/7 s on average: with the highest entropy they are 4, 2 and 1 of seven."""
    times = np.array([[1.0, 1, 2, 3], [1, 1, 2, 3], [1, 2, 1, 3], [1, 2, 3, 1]])
    found = most_even(times, 1 - np.eye(4), np.full((1, 4), 11 / 7))
    np.testing.assert_allclose(found[0, 0], [0, 4 / 7, 2 / 7, 1 / 7], atol=1e-9)


def test_a_plan_does_not_depend_on_the_order_of_workers() -> None:
    order = np.random.default_rng(2).permutation(8)
    one, other = best_plan(racks(10), Hyper()), best_plan(racks(10)[np.ix_(order, order)], Hyper())
    assert one is not None and other is not None
    np.testing.assert_allclose(other.chances, one.chances[np.ix_(order, order)], atol=1e-9)


def test_a_plan_that_counts_training_steps_stays_on_fast_links() -> None:
    """Quickest would be 0.1 s. With the paper's cost a step takes as long as with uniform peers."""
    taken, uniform = {}, (racks(1).sum(axis=1) - 0.1).mean() / 7
    for steps in (0, 30, 1000):
        found = best_plan(racks(1), Hyper(steps=steps))
        assert found is not None
        taken[steps] = (found.chances * racks(1)).sum(axis=1).mean()
        agreeing = np.log(0.01) / np.log(np.linalg.eigvalsh(mixing(found.chances, found.lr_rho, found.linked))[-2])
        assert found.cost == pytest.approx(taken[steps] * (steps + agreeing / 8), rel=0.01)
    assert taken[0] > 0.9 * uniform and taken[30] < 0.7 * uniform and taken[1000] < 0.55 * uniform


@pytest.mark.parametrize(
    ("slower", "whole", "pruned"),
    [(1, 2.57, 2.57), (2, 2.97, 2.97), (10, 6.79, 3.08), (100, 47.8, 3.08)],
)
def test_one_slow_link_throttles_everything_unless_it_may_be_left_out(
    slower: float, whole: float, pruned: float
) -> None:
    """Values of an independent search with general solvers: a linear one, then a convex one for the most even pulls."""
    for prune, cost in ((False, whole), (True, pruned)):
        found = exact_plan(racks(slower), Hyper(grid=20, prune=prune))
        assert found is not None and found.cost == pytest.approx(cost, rel=0.003)
        assert connected(found.linked)


def test_the_plan_pulls_over_a_slow_link_as_seldom_as_it_may() -> None:
    found = exact_plan(racks(10), Hyper(grid=20))
    assert found is not None
    assert found.chances[0, 4] == pytest.approx(2 * found.lr_rho, rel=0.03)  # rows have to take equally long
    assert found.chances[0, 4] < 0.1 * (found.chances[0].sum() - found.chances[0, 4])


def test_noise_in_what_was_measured_changes_a_plan_by_little() -> None:
    """Steps that hide every pull, measured to a hundredth: nothing keeps a uniform policy with weights of one half."""
    noisy = 0.1 * np.random.default_rng(1).normal(1.0, 0.01, size=(8, 8))
    found, quiet = best_plan(noisy, Hyper()), best_plan(np.full((8, 8), 0.1), Hyper())
    assert found is not None and quiet is not None
    assert found.cost == pytest.approx(quiet.cost, rel=0.1)
    off = ~np.eye(8, dtype=bool)
    assert np.median(found.lr_rho / found.chances[off]) == pytest.approx(0.5, abs=0.05)


@pytest.mark.parametrize("slower", [1000, 100_000])
def test_there_is_a_plan_however_slow_a_link_is(slower: float) -> None:
    """Every worker's mean time can be that of the fastest link: rho only has to be small enough."""
    found = best_plan(racks(slower), Hyper())
    assert found is not None and 0 < found.lr_rho < 0.5 / 7 and found.cost < np.inf


def test_a_graph_that_falls_apart_is_not_joined() -> None:
    pair = np.array([[0.0, 1.0], [1.0, 0.0]])
    assert connected(pair) and not connected(np.kron(np.eye(2), pair))


def test_what_was_never_measured_counts_as_computing_alone() -> None:
    times = completed(np.array([[0.1, 0.0], [0.7, 0.2]]))
    assert times.tolist() == [[0.1, 0.1], [0.7, 0.2]]


def slow_link() -> list[tuple[Channel, Channel]]:
    fast, slow = Channel(None, 0.005), Channel(None, 0.5)
    return [(fast, fast)] * 3 + [(slow, slow)]


def test_workers_learn_times_and_take_over_plans() -> None:
    left, _ = solve(NetMax, Hyper(period=20.0, grid=6), network=star(slow_link()), horizon=400.0)
    assert len(notes(left, "planned")) == 19 and min(notes(left, "planned")) > 0  # an answer takes one second at most

    def steps(begin: float, last: float) -> list[int]:
        """Of each worker."""
        ends = [(span["node"], span["end"]) for span in left.spans if span["phase"] == "compute"]
        return [sum(node == f"w{n}" and begin <= end < last for node, end in ends) for n in range(1, 5)]

    # At first w4 waits a second for each pull, the others for one of three; a plan makes all equally frequent.
    assert max(steps(0.0, 20.0)) > 1.5 * min(steps(0.0, 20.0))
    assert max(steps(100.0, 400.0)) < 1.35 * min(steps(100.0, 400.0))  # mean times may be a quarter apart, and chance
    assert max(notes(left, "weight")) <= 0.5 + 1e-6
    rows: dict[tuple[str, float], list[float]] = {}
    for noted in left.notes:
        if noted["name"] == "chance":
            rows.setdefault((noted["node"], noted["time"]), []).append(noted["value"])
    assert {node for node, _ in rows} == {"w1", "w2", "w3", "w4"}
    assert all(len(row) == 4 and sum(row) == pytest.approx(1) for row in rows.values())  # of the paper's matrix P


def test_a_pull_that_takes_long_holds_up_no_plan() -> None:
    """Over the link between w2 and w3 a model takes 21 s (2,648 bytes at 1 kbit/s), four times the period."""
    whole = mesh(4, UNSHAPED, (Channel(None, 0.005), Channel(None, 0.005)))
    slow = Channel(1e3, 0.005)
    links = [replace(link, forward=slow, backward=slow) if (link.a, link.b) == ("site2", "site3") else link
             for link in whole.links]  # fmt: skip
    hyper = Hyper(period=5.0, grid=6, probe=0)
    left, _ = solve(NetMax, hyper, network=replace(whole, links=tuple(links)), step=0.1, horizon=62.0)
    assert len(notes(left, "planned")) == 12
    last = {row["peer"]: row["value"] for row in left.notes if row["name"] == "chance" and row["node"] == "w2"}
    assert last["w3"] < 0.01  # 21 s are 200 iterations without that pull


def test_without_a_monitor_or_its_choice_of_peers_all_are_pulled_from_as_often() -> None:
    left, _ = solve(NetMax, Hyper(period=0), network=star(slow_link()), horizon=50.0)
    assert not notes(left, "planned") and set(notes(left, "weight")) == {0.5}
    left, _ = solve(NetMax, Hyper(period=5.0, grid=6, peers="uniform"), network=star(slow_link()), horizon=50.0)
    assert set(np.round(notes(left, "chance"), 9)) == {0.0, round(1 / 3, 9)}
    assert min(notes(left, "weight")) < 0.4 and max(notes(left, "weight")) == 0.5


def test_links_that_are_idle_are_measured() -> None:
    """A plan that leaves out the slow link between w1 and w4 would else never hear that it is fast again."""
    fast, slow = Channel(None, 0.005), Channel(None, 2.0)
    whole = mesh(4, UNSHAPED, (fast, fast))
    links = [replace(link, forward=slow, backward=slow) if link.b == "site4" and link.a == "site1" else link
             for link in whole.links]  # fmt: skip
    longest = {}
    for probe in (1, 0):
        hyper = Hyper(period=20.0, grid=6, probe=probe, prune=True)
        left, _ = solve(NetMax, hyper, network=replace(whole, links=tuple(links)), step=0.1, horizon=150.0)
        pulled = [
            row for row in left.messages if row["bytes"] > 2600 and (row["source"], row["target"]) == ("w4", "w1")
        ]
        longest[probe] = max(np.diff([0.0, *sorted(row["arrived"] for row in pulled), 150.0]))
    assert longest[1] < 3 * 20.0 < 100.0 < longest[0]


def test_a_pull_leaves_the_peer_as_it_is() -> None:
    """And without gradients all meet, though not at the mean: that is kept in expectation only."""
    problem = Pushed(4, strength=0.0)
    left, _ = solve(apart(NetMax, 10**9), workers=4, problem=problem, horizon=30.0)
    last = [shown[max(shown)] for rank in range(4) if (shown := models(left, f"w{rank + 1}"))]
    spread = max(float(np.abs(one - last[0]).max()) for one in last)
    begun = max(float(np.abs(start(problem.initial, rank) - start(problem.initial, 0)).max()) for rank in range(4))
    assert spread < 1e-4 * begun


def test_a_step_is_two_updates_by_the_rule() -> None:
    """Two workers: w1 pulls w2's first model, which is published before anything else, with a weight of one half."""
    left, problem = solve(NetMax, workers=2, speeds=(1.0, 50.0), horizon=1.0)
    begun = problem.initial.astype(np.float64)
    half = begun - LR * problem.slope(begun, 0)
    np.testing.assert_allclose(models(left, "w1")[1], half - 0.5 * (half - begun), rtol=0, atol=1e-6)


def test_a_new_learning_rate_is_planned_for_long_before_the_period_is_over() -> None:
    """Four workers of 16 samples and some 20 ms a step have processed 6,400 after a few seconds."""
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, lr_drops=((6_400, 0.1),)))
    left, _ = solve(NetMax, Hyper(period=60.0, grid=6), problem=problem, horizon=30.0)
    planned = [row["time"] for row in left.notes if row["name"] == "planned"]
    assert len(planned) == 1 and planned[0] < 13.0  # a tenth of the period after it, twice at the most
