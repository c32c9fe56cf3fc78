"""Tests for NetMax's grid solver and worker updates."""

import dataclasses
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.optimize import linprog

from algorithms import _netmax_grid
from algorithms._netmax_grid import compute_mixing_matrix, fill_unmeasured, find_best_policy, maximise_entropy, solve_lp
from algorithms._netmax_policy import Matrix, Policy, is_connected
from algorithms.netmax import Hyper, NetMax
from testbed.api import Node
from testbed.network.model import Channel, Network
from testbed.network.presets import UNSHAPED, mesh, star
from testbed.record.caveat import decode_caveat
from tests.support.gossip import ConstantGradient, perturb, with_perturbed_init
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve

LR = 0.1


def build_rack_times(slowdown: float) -> Matrix:
    """Build iteration times for two racks of four workers, with one inter-rack link slowed down.

    Pulls take 0.05 s within a rack and 0.5 s between racks; a step takes 0.1 s.
    """
    pulls = np.full((8, 8), 0.5)
    pulls[:4, :4] = pulls[4:, 4:] = 0.05
    pulls[0, 4] = pulls[4, 0] = 0.5 * slowdown
    seconds = np.maximum(pulls, 0.1)
    np.fill_diagonal(seconds, 0.1)
    return seconds


def find_exact_policy(times: Matrix, hyper: Hyper) -> Policy | None:
    """Find a policy with exactly equal mean iteration times, as in the paper."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_netmax_grid, "SLACK", 0.0)
        return find_best_policy(times, hyper)


def enumerate_mixing(probs: Matrix, step: float, adj: Matrix) -> tuple[Matrix, Matrix]:
    """Compute E[D^T D] and E[D] by enumerating all worker pairs."""
    size = len(probs)
    square, mean = np.zeros((size, size)), np.zeros((size, size))
    for i in range(size):
        for m in range(size):
            d = np.eye(size)
            if m != i and adj[i, m]:
                weight = step * (adj[i, m] + adj[m, i]) / (2 * probs[i, m]) if probs[i, m] else 0.0
                d[i, m] += weight
                d[i, i] -= weight
            square += probs[i, m] / size * d.T @ d
            mean += probs[i, m] / size * d
    return square, mean


seconds = (
    st.lists(st.floats(0.01, 20.0), min_size=25, max_size=25)
    .map(lambda values: np.array(values).reshape(5, 5))
    .map(lambda times: np.maximum(times, np.diag(times)[:, None]))  # at least the compute time
)


@settings(max_examples=40, deadline=None)
@given(seconds, st.booleans())
@pytest.mark.slow
def test_policy_is_feasible_and_doubly_stochastic(times: Matrix, prune: bool) -> None:
    policy = find_exact_policy(times, Hyper(grid=6, prune=prune))
    if policy is None:
        return
    symmetric = policy.adj + policy.adj.T
    off_diagonal = ~np.eye(5, dtype=bool)
    assert np.allclose(policy.probs.sum(axis=1), 1) and policy.probs.min() >= 0
    assert (policy.probs >= policy.lr_rho * symmetric * policy.adj - 1e-7).all()
    assert np.abs(policy.probs[off_diagonal & (policy.adj == 0)]).max(initial=0.0) < 1e-9
    means = (times * policy.probs).sum(axis=1)
    assert np.allclose(means, means[0], rtol=1e-5)
    used = off_diagonal & (policy.adj > 0)
    assert (policy.lr_rho * symmetric[used] / (2 * policy.probs[used]) <= 0.5 + 1e-6).all()
    square, mean = enumerate_mixing(policy.probs, policy.lr_rho, policy.adj)
    matrix = compute_mixing_matrix(policy.probs, policy.lr_rho, policy.adj)
    np.testing.assert_allclose(matrix, square, atol=1e-9)
    np.testing.assert_allclose(matrix, matrix.T, atol=1e-12)
    assert matrix.min() >= -1e-7 and np.allclose(matrix.sum(axis=1), 1)
    values = np.linalg.eigvalsh(matrix)
    assert values[-1] == pytest.approx(1) and 0 < values[-2] < 1
    np.testing.assert_allclose(mean.sum(axis=0), 1, atol=1e-9)  # the mean is kept in expectation
    assert policy.cost == pytest.approx(means[0] / 5 * np.log(0.01) / np.log(values[-2]), rel=1e-5)


@settings(max_examples=40, deadline=None)
@given(seconds, st.floats(0.02, 0.98), st.floats(0.5, 1.5))
def test_policy_solves_linear_programme(times: Matrix, fraction: float, scale: float) -> None:
    """The objective value and feasibility must match `linprog`."""
    adj, lr_rho = 1 - np.eye(5), fraction * 0.5 / 4
    mean = scale * float(np.median(times))
    policy, feasible = solve_lp(times, adj, np.array([lr_rho]), np.array([mean]))
    rows = np.kron(np.eye(5), np.ones(5))  # row i sums the probabilities of worker i
    mean_times = rows * times.ravel()
    reference = linprog(
        np.eye(5).ravel(), A_eq=rows, b_eq=np.ones(5),
        A_ub=np.vstack([mean_times, -mean_times]), b_ub=np.repeat([mean, -(1 - 2 * _netmax_grid.SLACK) * mean], 5),
        bounds=np.stack([(2 * lr_rho * adj).ravel(), np.ones(25)], axis=1),
    )  # fmt: skip
    assert feasible[0] == reference.success
    if reference.success:
        assert np.trace(policy[0]) == pytest.approx(reference.fun, abs=1e-6)
        means = (policy[0] * times).sum(axis=1)
        assert means.max() <= mean * (1 + 1e-6) and means.min() >= (1 - 2 * _netmax_grid.SLACK) * mean * (1 - 1e-6)
        assert (policy[0] >= 2 * lr_rho * adj - 1e-9).all() and np.allclose(policy[0].sum(axis=1), 1)


def test_ties_are_broken_by_maximum_entropy() -> None:
    """For pull times of 1, 2 and 3 s and a mean of 11/7 s, the maximum-entropy distribution is (4, 2, 1) / 7."""
    times = np.array([[1.0, 1, 2, 3], [1, 1, 2, 3], [1, 2, 1, 3], [1, 2, 3, 1]])
    policy = maximise_entropy(times, 1 - np.eye(4), np.full((1, 4), 11 / 7))
    np.testing.assert_allclose(policy[0, 0], [0, 4 / 7, 2 / 7, 1 / 7], atol=1e-9)


def test_policy_is_permutation_equivariant() -> None:
    order = np.random.default_rng(2).permutation(8)
    policy, permuted = (
        find_best_policy(build_rack_times(10), Hyper(solver="grid")),
        find_best_policy(build_rack_times(10)[np.ix_(order, order)], Hyper(solver="grid")),
    )
    assert policy is not None and permuted is not None
    np.testing.assert_allclose(permuted.probs, policy.probs[np.ix_(order, order)], atol=1e-9)


def test_step_cost_favours_fast_links() -> None:
    """The minimum iteration time is 0.1 s. The time to consensus gives about the same time as uniform selection."""
    mean_times, uniform = {}, (build_rack_times(1).sum(axis=1) - 0.1).mean() / 7
    for steps in (0, 30, 1000):
        policy = find_best_policy(build_rack_times(1), Hyper(steps=steps))
        assert policy is not None
        mean_times[steps] = (policy.probs * build_rack_times(1)).sum(axis=1).mean()
        consensus_steps = np.log(0.01) / np.log(
            np.linalg.eigvalsh(compute_mixing_matrix(policy.probs, policy.lr_rho, policy.adj))[-2]
        )
        assert policy.cost == pytest.approx(mean_times[steps] * (steps + consensus_steps / 8), rel=0.01)
    assert mean_times[0] > 0.9 * uniform and mean_times[30] < 0.7 * uniform and mean_times[1000] < 0.55 * uniform


@pytest.mark.parametrize(
    ("slowdown", "full", "pruned"),
    [(1, 2.57, 2.57), (2, 2.97, 2.97), (10, 6.79, 3.08), (100, 47.8, 3.08)],
)
def test_slow_link_dominates_cost_unless_pruned(slowdown: float, full: float, pruned: float) -> None:
    """Expected costs come from an independent search with generic linear and convex solvers."""
    for prune, cost in ((False, full), (True, pruned)):
        policy = find_exact_policy(build_rack_times(slowdown), Hyper(grid=20, prune=prune))
        assert policy is not None and policy.cost == pytest.approx(cost, rel=0.003)
        assert is_connected(policy.adj)


def test_slow_link_gets_minimum_probability() -> None:
    policy = find_exact_policy(build_rack_times(10), Hyper(grid=20))
    assert policy is not None
    assert policy.probs[0, 4] == pytest.approx(2 * policy.lr_rho, rel=0.03)  # subject to equal mean times
    assert policy.probs[0, 4] < 0.1 * (policy.probs[0].sum() - policy.probs[0, 4])


def test_policy_is_robust_to_noise() -> None:
    """If computation hides every pull, 1% noise must still give a uniform policy with weights of 1/2."""
    noisy = 0.1 * np.random.default_rng(1).normal(1.0, 0.01, size=(8, 8))
    policy, noiseless = (
        find_best_policy(noisy, Hyper(solver="grid")),
        find_best_policy(np.full((8, 8), 0.1), Hyper(solver="grid")),
    )
    assert policy is not None and noiseless is not None
    assert policy.cost == pytest.approx(noiseless.cost, rel=0.1)
    off_diagonal = ~np.eye(8, dtype=bool)
    assert np.median(policy.lr_rho / policy.probs[off_diagonal]) == pytest.approx(0.5, abs=0.05)


@pytest.mark.parametrize("slowdown", [1000, 100_000])
def test_policy_exists_for_arbitrarily_slow_link(slowdown: float) -> None:
    """For sufficiently small rho, the mean iteration time approaches that of the fastest link."""
    policy = find_best_policy(build_rack_times(slowdown), Hyper(solver="grid"))
    assert policy is not None and 0 < policy.lr_rho < 0.5 / 7 and policy.cost < np.inf


def test_detects_disconnected_graph() -> None:
    pair = np.array([[0.0, 1.0], [1.0, 0.0]])
    assert is_connected(pair) and not is_connected(np.kron(np.eye(2), pair))


def test_detects_connectivity_of_large_graphs() -> None:
    """The number of walks in the bipartite graph exceeds the range of a float."""
    side = np.arange(257) % 2
    bipartite = (side[:, None] != side).astype(float)
    path = np.eye(257, k=1) + np.eye(257, k=-1)
    assert is_connected(bipartite) and is_connected(path)
    assert not is_connected(np.kron(np.eye(2), bipartite))


def test_unmeasured_times_default_to_compute_time() -> None:
    times = fill_unmeasured(np.array([[0.1, 0.0], [0.7, 0.2]]))
    assert times.tolist() == [[0.1, 0.1], [0.7, 0.2]]


def build_links() -> list[tuple[Channel, Channel]]:
    fast, slow = Channel(None, 0.005), Channel(None, 0.5)
    return [(fast, fast)] * 3 + [(slow, slow)]


@pytest.mark.slow
def test_workers_adopt_policy() -> None:
    result, _ = solve(NetMax, Hyper(period=20.0, grid=6), network=star(build_links()), horizon=400.0)
    assert (
        len(get_notes(result, "planned")) == 19 and min(get_notes(result, "planned")) > 0
    )  # a report takes at most 1 s

    def steps(begin: float, last: float) -> list[int]:
        """Count each worker's steps in a time interval."""
        ends = [(span["node"], span["end"]) for span in result.spans if span["phase"] == "compute"]
        return [sum(node == f"w{n}" and begin <= end < last for node, end in ends) for n in range(1, 5)]

    # Initially all pulls by w4 take 1 s, but only a third of the others. The policy equalises the iteration rates.
    assert max(steps(0.0, 20.0)) > 1.5 * min(steps(0.0, 20.0))
    assert max(steps(100.0, 400.0)) < 1.35 * min(steps(100.0, 400.0))  # 25% tolerance plus sampling noise
    assert max(get_notes(result, "weight")) <= 0.5 + 1e-6
    rows: dict[tuple[str, float], list[float]] = {}
    for note in result.notes:
        if note["name"] == "chance":
            rows.setdefault((note["node"], note["time"]), []).append(note["value"])
    assert {node for node, _ in rows} == {"w1", "w2", "w3", "w4"}
    assert all(len(row) == 4 and sum(row) == pytest.approx(1) for row in rows.values())  # rows of P


@pytest.mark.slow
def test_slow_pull_does_not_block_monitor() -> None:
    """Over the link between w2 and w3 a model takes 21 s (2,648 bytes at 1 kbit/s), four times the period."""
    full = mesh(4, UNSHAPED, (Channel(None, 0.005), Channel(None, 0.005)))
    slow = Channel(1e3, 0.005)
    links = [replace(link, forward=slow, backward=slow) if (link.a, link.b) == ("site2", "site3") else link
             for link in full.links]  # fmt: skip
    hyper = Hyper(period=5.0, grid=6, probe=0)
    result, _ = solve(NetMax, hyper, network=replace(full, links=tuple(links)), step=0.1, horizon=62.0)
    assert len(get_notes(result, "planned")) == 12
    last = {row["peer"]: row["value"] for row in result.notes if row["name"] == "chance" and row["node"] == "w2"}
    assert last["w3"] < 0.01  # one such pull costs 200 iterations


@pytest.mark.slow
def test_uniform_peer_selection() -> None:
    result, _ = solve(NetMax, Hyper(period=0), network=star(build_links()), horizon=50.0)
    assert not get_notes(result, "planned") and set(get_notes(result, "weight")) == {0.5}
    result, _ = solve(NetMax, Hyper(period=5.0, grid=6, peers="uniform"), network=star(build_links()), horizon=50.0)
    assert set(np.round(get_notes(result, "chance"), 9)) == {0.0, round(1 / 3, 9)}
    assert min(get_notes(result, "weight")) < 0.4 and max(get_notes(result, "weight")) == 0.5


@pytest.mark.exhaustive
def test_idle_links_are_probed() -> None:
    """Without probes, a recovery of the pruned link between w1 and w4 would go undetected."""
    fast, slow = Channel(None, 0.005), Channel(None, 2.0)
    full = mesh(4, UNSHAPED, (fast, fast))
    links = [replace(link, forward=slow, backward=slow) if link.b == "site4" and link.a == "site1" else link
             for link in full.links]  # fmt: skip
    max_gap = {}
    for probe in (1, 0):
        hyper = Hyper(period=20.0, grid=6, probe=probe, prune=True)
        result, _ = solve(NetMax, hyper, network=replace(full, links=tuple(links)), step=0.1, horizon=150.0)
        pulled = [
            row for row in result.messages if row["bytes"] > 2600 and (row["source"], row["target"]) == ("w4", "w1")
        ]
        max_gap[probe] = max(np.diff([0.0, *sorted(row["arrived"] for row in pulled), 150.0]))
    assert max_gap[1] < 3 * 20.0 < 100.0 < max_gap[0]


@pytest.mark.slow
def test_reaches_consensus_without_gradients() -> None:
    """The consensus need not be the initial mean, which is preserved only in expectation."""
    problem = ConstantGradient(4, strength=0.0)
    result, _ = solve(with_perturbed_init(NetMax, 10**9), workers=4, problem=problem, horizon=30.0)
    last = [history[max(history)] for rank in range(4) if (history := get_models(result, f"w{rank + 1}"))]
    spread = max(float(np.abs(model - last[0]).max()) for model in last)
    initial_spread = max(
        float(np.abs(perturb(problem.initial, rank) - perturb(problem.initial, 0)).max()) for rank in range(4)
    )
    assert spread < 1e-4 * initial_spread


def test_update_matches_reference() -> None:
    """w1 takes a gradient step, then mixes in the initial model of w2 with weight 1/2."""
    result, problem = solve(NetMax, workers=2, speeds=(1.0, 50.0), horizon=1.0)
    initial = problem.initial.astype(np.float64)
    half = initial - LR * problem.exact_grad(initial, 0)
    np.testing.assert_allclose(get_models(result, "w1")[1], half - 0.5 * (half - initial), rtol=0, atol=1e-6)


def test_mixing_weight_is_inverse_to_the_peers_probability() -> None:
    """With lr * rho = 0.06, the probabilities 0.2, 0.3 and 0.5 give the weights 0.3, 0.2 and 0.12."""

    class FixedPolicy(NetMax):
        async def monitor(self, node: Node) -> None:
            node.post("w1", "policy", meta={"chances": [0.0, 0.2, 0.3, 0.5], "lr_rho": 0.06})
            await node.sleep(10.0)

    # The peers finish no step, so every pull returns the initial model.
    result, problem = solve(FixedPolicy, speeds=(1.0, 500.0, 500.0, 500.0), horizon=3.0)
    notes = [note for note in result.notes if note["node"] == "w1"]
    adopted = min(note["time"] for note in notes if note["name"] == "chance")
    pulls = [note for note in notes if note["name"] == "weight"]
    peers = {step: pull["peer"] for step, pull in enumerate(pulls, start=1) if pull["time"] > adopted}
    assert set(peers.values()) == {"w2", "w3", "w4"}
    models, weights = get_models(result, "w1"), {"w2": 0.3, "w3": 0.2, "w4": 0.12}
    for step, peer in peers.items():
        half = problem.run_local_sgd(models[step - 1], 0, 1)
        np.testing.assert_allclose(models[step], half - weights[peer] * (half - problem.initial), rtol=0, atol=1e-5)


def test_beta_weights_the_previous_iteration_time() -> None:
    """The first sample starts the average; then 0.8 * 10 + 0.2 * 20 = 12 and 0.8 * 12 + 0.2 * 2 = 10."""
    algorithm, node = NetMax(Hyper(beta=0.8)), SimpleNamespace(now=lambda: 0.0)
    algorithm.iter_times, algorithm.measured_at = [0.0, 0.0], [0.0, 0.0]
    for seconds, average in ((10.0, 10.0), (20.0, 12.0), (2.0, 10.0)):
        algorithm.learn(node, 1, seconds)
        assert algorithm.iter_times == pytest.approx([0.0, average])


@pytest.mark.slow
def test_learning_rate_change_triggers_policy_update() -> None:
    """Four workers with a batch size of 16 and 20 ms steps reach 6,400 samples within seconds."""
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, lr_drops=((6_400, 0.1),)))
    result, _ = solve(NetMax, Hyper(period=60.0, grid=6), problem=problem, horizon=30.0)
    planned = [row["time"] for row in result.notes if row["name"] == "planned"]
    assert len(planned) == 1 and planned[0] < 13.0  # within two polling intervals of 6 s


def build_slow_link(workers: int) -> Network:
    """Build the paper's network: a mesh in which a pull takes 0.1 s, except for 1 s between w1 and w2."""
    fast, slow = Channel(None, 0.05), Channel(None, 0.5)
    full = mesh(workers, UNSHAPED, (fast, fast))
    assert (full.links[0].a, full.links[0].b) == ("site1", "site2")
    return replace(full, links=(replace(full.links[0], forward=slow, backward=slow), *full.links[1:]))


def list_warnings(result) -> list[str]:
    return [str(caveat) for note in result.notes if (caveat := decode_caveat(note["name"], "netmax"))]


@pytest.mark.parametrize("unequal_rates", [False, True])
@pytest.mark.slow
def test_slow_link_is_selected_less_in_the_papers_setting(unequal_rates: bool) -> None:
    """Uniform selection would give each of the five peers 20% of the iterations."""
    hyper = Hyper(period=5.0, unequal_rates=unequal_rates)
    result, _ = solve(NetMax, hyper, workers=6, network=build_slow_link(6), step=0.05, horizon=45.0)
    for worker, peer in (("w1", "w2"), ("w2", "w1")):
        notes = [note for note in result.notes if note["node"] == worker and note["time"] > 20]
        planned = [note["value"] for note in notes if note["name"] == "chance" and note["peer"] == peer]
        pulled = [note["peer"] for note in notes if note["name"] == "weight"]
        steps = [span for span in result.spans if (span["node"], span["phase"]) == (worker, "compute")]
        assert planned and max(planned) < 0.1
        assert pulled.count(peer) < 0.1 * sum(span["start"] > 20 for span in steps)
    assert not list_warnings(result)


@pytest.mark.slow
def test_slow_worker_causes_a_warning_unless_rates_may_differ() -> None:
    """w4 needs 0.5 s for a step, but w3 cannot spend more than 0.1 s on a pull."""
    options = {"network": build_slow_link(4), "step": 0.05, "speeds": (1.0, 1.0, 1.0, 10.0), "horizon": 20.0}
    result, _ = solve(NetMax, Hyper(period=3.0, solver="grid"), **options)
    (warning,) = list_warnings(result)
    assert set(get_notes(result, "planned")) == {0.0}
    assert "selected peers uniformly: one worker's step outlasts" in warning and "unequal_rates: true" in warning
    result, _ = solve(NetMax, Hyper(period=3.0, unequal_rates=True), **options)
    assert not list_warnings(result)
    assert [note["value"] for note in result.notes if note["name"] == "chance" and note["node"] == "w1"][-4:] == [
        0, 0, 0.5, 0.5,
    ]  # fmt: skip


def test_unequal_rates_drop_the_slow_diagonals_in_any_order() -> None:
    """The ring of four has a normalised spectral gap of 1."""
    times = np.array([[1.0, 1, 20, 1], [2, 2, 2, 30], [20, 1, 1, 1], [2, 30, 2, 2]])
    order = np.array([2, 0, 1, 3])
    for index in (np.ix_(range(4), range(4)), np.ix_(order, order)):
        policy = find_best_policy(times[index], Hyper(unequal_rates=True))
        assert policy is not None and policy.lr_rho == pytest.approx(_netmax_grid.MIXING_RATE)
        np.testing.assert_allclose(policy.probs, (np.array([[0, 1, 0, 1], [1, 0, 1, 0]] * 2) / 2)[index])


@pytest.mark.slow
def test_control_pulls_uniformly_in_a_fraction_of_its_steps() -> None:
    hyper = Hyper(period=0, pull_fraction=0.25)
    result, _ = solve(NetMax, hyper, workers=4, horizon=30.0)
    pulls = [row for row in result.notes if row["name"] == "weight" and row["node"] == "w1"]
    num_steps = max(get_models(result, "w1"))
    for peer in ("w2", "w3", "w4"):
        expected = num_steps * 0.25 / 3
        assert sum(row["peer"] == peer for row in pulls) == pytest.approx(expected, abs=4 * expected**0.5)
    assert {row["value"] for row in pulls} == {0.5}
    assert NetMax(hyper).list_extensions() == ["pull_fraction", "period"]


@pytest.mark.parametrize(
    "settings",
    [{"pull_fraction": 0.5}, {"consensus_fraction": 0.5, "period": 0}, {"consensus_fraction": 0.5, "solver": "grid"}],
)
def test_fractions_are_refused_where_they_have_no_effect(settings: dict) -> None:
    with pytest.raises(ValueError, match="fraction has no effect without"):
        Hyper(**settings)


@pytest.mark.parametrize("fraction", [0.02, 0.1, 0.3])
def test_consensus_fraction_weights_the_cost(fraction: float) -> None:
    """Between racks of four, the probability q of a link gives the time 0.1 + 1.6 q and the relative gap 7 q."""
    q = np.linspace(1e-4, 1 / 7, 100_000)
    costs = (0.1 + 1.6 * q) * (1 - fraction + fraction / (7 * q))
    policy = find_best_policy(build_rack_times(1), Hyper(consensus_fraction=fraction))
    assert policy is not None and policy.probs[0, 4] == pytest.approx(q[costs.argmin()], rel=1e-3)
