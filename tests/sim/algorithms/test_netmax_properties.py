"""Properties of NetMax's default policy on generated networks, in which every transfer outlasts a step.

NETMAX_NETWORKS sets the number of simulated networks per property.
"""

import os
import pickle
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from scipy.optimize import linprog

from algorithms._netmax_grid import find_best_policy
from algorithms._netmax_planner import Planner
from algorithms._netmax_policy import Matrix, is_connected
from algorithms.netmax import Hyper, NetMax
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel, Network
from testbed.network.presets import UNSHAPED, mesh
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_experiment
from testbed.spec.loader.expand import expand
from testbed.spec.run import AlgorithmConfig, RunSpec
from tests.support.quadratic import Quadratic, get_models, get_notes, solve

SEEDS = range(int(os.environ.get("NETMAX_NETWORKS", "3")))
STEP = 0.05
FAST_PULL = 0.1
DIGITS = "workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 30 kB}\ncompute: {step: 50 ms}"


def draw_slow_links(rng: np.random.Generator, size: int) -> np.ndarray:
    """Draw a mask of slow links, between groups or at random, which leaves every worker a fast peer."""
    while True:
        if rng.random() < 0.5:
            groups = rng.permutation(size) % rng.integers(2, size // 2 + 1)
            is_slow = groups[:, None] != groups
        else:
            upper = np.triu(rng.random((size, size)) < rng.random(), 1)
            is_slow = upper | upper.T
        if is_slow.any() and is_slow.sum(axis=1).max() < size - 1:
            return is_slow


def draw_times(rng: np.random.Generator, is_slow: np.ndarray, max_ratio: float) -> Matrix:
    """Draw iteration times in which slow links take at least ten times as long, and workers are unequal."""
    ratios = rng.uniform(10, rng.uniform(10, max_ratio), is_slow.shape)
    times = FAST_PULL * np.where(is_slow, np.minimum(ratios, ratios.T), 1.0)
    np.fill_diagonal(times, STEP * rng.uniform(0.2, 1.9, len(times)))
    return times


def build_network(times: Matrix) -> Network:
    """Build a mesh whose RTTs are the given times."""
    network = mesh(len(times), UNSHAPED, (UNSHAPED, UNSHAPED))
    ranks = {f"site{rank + 1}": rank for rank in range(len(times))}
    links = []
    for link in network.links:
        if link.a in ranks and link.b in ranks:
            channel = Channel(None, times[ranks[link.a], ranks[link.b]] / 2)
            links.append(replace(link, forward=channel, backward=channel))
        else:
            links.append(link)
    return replace(network, links=tuple(links))


def read_run(tmp_path, text: str) -> RunSpec:
    path = tmp_path / "experiment.yaml"
    horizon = "{time: 60 s, evaluate_every: 60 s, target: 90%}"
    path.write_text(f"{text}\nalgorithms: [netmax]\nhorizon: {horizon}\nengine: sim\n")
    return next(iter(expand(read_experiment(path).first)))


def simulate(run: RunSpec, hyper: Hyper, horizon: float) -> Trial:
    """Minimise a quadratic on a run's network. The payload exceeds a link's burst, so no transfer is instant."""
    problem = Quadratic(len(run.network.workers), run.workload)
    return solve(NetMax, hyper, problem=problem, network=run.network, events=run.events, step=STEP, horizon=horizon)[0]


def count_pulls(result: Trial, size: int, start: float = 0.0, end: float = np.inf) -> Matrix:
    counts = np.zeros((size, size))
    for note in result.notes:
        if note["name"] == "weight" and start <= note["time"] < end:
            counts[int(note["node"][1:]) - 1, int(note["peer"][1:]) - 1] += 1
    return counts


@pytest.mark.exhaustive
def test_equal_links_give_a_uniform_policy_on_any_graph() -> None:
    rng = np.random.default_rng(0)
    for size in rng.integers(2, 24, 100):
        upper = np.triu(rng.random((size, size)) < rng.random(), 1) | np.eye(size, k=1, dtype=bool)
        adj = (upper | upper.T).astype(float)
        times = rng.uniform(1.0, 1.3, (size, size))  # measurement noise
        np.fill_diagonal(times, rng.uniform(0.1, 0.9, size))
        policy = find_best_policy(times, Hyper(), adj)
        np.testing.assert_allclose(policy.probs, adj / adj.sum(axis=1, keepdims=True))


@pytest.mark.exhaustive
def test_policy_halves_the_use_of_slow_links_and_always_pulls() -> None:
    rng = np.random.default_rng(1)
    for size in rng.integers(4, 33, 500):
        is_slow = draw_slow_links(rng, size)
        policy = find_best_policy(draw_times(rng, is_slow, rng.choice([10, 1000])), Hyper())
        assert policy.probs[is_slow].sum() <= 0.5 * is_slow.sum() / (size - 1)
        assert np.allclose(policy.probs.sum(axis=1), 1) and not np.diag(policy.probs).any()
        assert is_connected(policy.adj) and (policy.probs >= 2 * policy.lr_rho * policy.adj).all()


@pytest.mark.exhaustive
@pytest.mark.parametrize("ratio", [2, 12, 100])
def test_policy_minimises_the_stated_cost(ratio: float) -> None:
    """Each of two groups of four has the same linear programme, and the gap is proportional to rho."""
    row = [1.0] * 3 + [ratio] * 4
    costs = []
    for lr_rho in np.geomspace(1e-3, 1 / 14, 40):
        mean_time = linprog(row, A_eq=np.ones((1, 7)), b_eq=[1], bounds=(2 * lr_rho, 1)).fun
        costs.append(mean_time * (0.9 + 0.1 / (14 * lr_rho)))
    groups = np.arange(8) // 4
    times = np.where(groups[:, None] != groups, ratio, 1.0)
    policy = find_best_policy(times, Hyper())
    cost = (policy.probs * times).sum(axis=1).mean() * (0.9 + 0.1 / (14 * policy.lr_rho))
    assert cost <= min(costs) and policy.cost == pytest.approx(cost)


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("network", ["preset: mesh, link", "preset: star, links"])
def test_workers_select_uniformly_on_equal_links(tmp_path, network: str, seed: int) -> None:
    """Transfers contend on the star, so the measurements are noisy."""
    rng = np.random.default_rng(seed)
    size = int(rng.integers(4, 9))
    link = f"{{bandwidth: {rng.integers(1000, 2500)} kbit/s, rtt: {rng.integers(2, 50)} ms}}"
    run = read_run(tmp_path, f"network: {{{network}: {link}, workers: {size}}}\n{DIGITS}")
    result = simulate(run, Hyper(), horizon=30.0)
    probs = [note["value"] for note in result.notes if note["name"] == "chance" and note["node"] != note["peer"]]
    deviation = np.abs(np.array(probs) * (size - 1) - 1)
    assert deviation.mean() < 0.05


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_workers_plan_early_and_halve_their_pulls_over_slow_links(seed: int) -> None:
    rng = np.random.default_rng(seed)
    size = int(rng.integers(4, 9))
    is_slow = draw_slow_links(rng, size)
    times = draw_times(rng, is_slow, 20)
    speeds = tuple(np.diag(times) / STEP)
    result, _ = solve(
        NetMax, workers=size, network=build_network(times), step=STEP, speeds=speeds, horizon=50.0, seed=seed
    )
    counts = count_pulls(result, size)
    assert counts[is_slow].sum() / counts.sum() <= 0.5 * is_slow.sum() / (size * (size - 1))

    first_plan = min(note["time"] for note in result.notes if note["name"] == "planned")
    before = count_pulls(result, size, end=0.8 * first_plan - 2 * times.max())  # one interval and request earlier
    assert np.count_nonzero(before + before.T) < size * (size - 1)  # a link was still unmeasured
    sizes = {row["bytes"] for row in result.messages if row["tag"] == "policy"}
    assert len(sizes) == 1  # whatever the digits of the probabilities


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.slow
def test_policy_follows_a_slow_link_that_moves(tmp_path, seed: int) -> None:
    rng = np.random.default_rng(seed)
    size = int(rng.integers(4, 7))
    pairs = rng.permutation(np.transpose(np.triu_indices(size, 1)))[:3]
    events = [
        f"{{at: {30 * phase} s, duration: 30 s, between: [site{a + 1}, site{b + 1}], slowdown: {rng.integers(11, 20)}}}"
        for phase, (a, b) in enumerate(pairs)
    ]
    network = f"preset: mesh, workers: {size}, link: {{bandwidth: 1 Mbit/s, rtt: 2 ms}}"
    run = read_run(tmp_path, f"network: {{{network}, events: [{', '.join(events)}]}}\n{DIGITS}")
    result = simulate(run, Hyper(period=3.0), horizon=90.0)
    for phase in range(3):
        counts = count_pulls(result, size, 30 * phase + 15, 30 * phase + 30)
        uniform = 2 * counts.sum() / (size * (size - 1))
        is_avoided = [counts[a, b] + counts[b, a] < uniform / 2 for a, b in pairs]
        assert is_avoided == [index == phase for index in range(3)]


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", SEEDS)
def test_own_models_learn_the_classes_of_other_sites(tmp_path, seed: int) -> None:
    """Each site has five of the ten classes. Without communication, the accuracy on the others would be 0."""
    rng = np.random.default_rng(seed)
    hosts = [f"w{rank + 1}" for rank in range(rng.integers(4, 7))]
    half = len(hosts) // 2
    lan = "{bandwidth: 1 Gbit/s, delay: 5 ms}"
    text = f"""
network:
  sites: {{a: {{hosts: {hosts[:half]}, lan: {lan}}}, b: {{hosts: {hosts[half:]}, lan: {lan}}}}}
  links: [{{between: [a, b], bandwidth: 1 Gbit/s, rtt: {rng.integers(200, 900)} ms}}]
workload: {{data: digits, model: softmax, batch_size: 16, lr: 0.1, partition: {{classes: 5}}, partition_by: site}}
compute: {{step: 10 ms}}"""
    run = read_run(tmp_path, text)
    result = trial(NetMax, network=run.network, workload=run.workload, compute=run.compute, horizon=30.0, seed=seed)
    objective = result.objective
    for host, part in zip(hosts, objective.parts, strict=True):
        own_classes = np.unique(objective.data.train_labels[part])
        assert len(own_classes) == 5
        foreign_rows = np.flatnonzero(~np.isin(objective.data.test_labels, own_classes))
        models = list(get_models(result, host).values())[-100::10]
        scores = [objective.compute_scores(objective.evaluate_rows(model, foreign_rows)) for model in models]
        assert np.mean([score.accuracy for score in scores]) > 0.5


@pytest.mark.exhaustive
def test_unequal_workers_get_a_policy_and_are_not_weighted_by_speed() -> None:
    """w4's step outlasts every pull. Weighting the losses by the iteration rates would almost ignore its data."""
    network = build_network(np.full((4, 4), FAST_PULL))
    result, problem = solve(NetMax, network=network, step=STEP, speeds=(1.0, 1.0, 1.0, 20.0), horizon=60.0)
    assert min(get_notes(result, "planned")) > 0
    model = np.mean([list(get_models(result, f"w{rank}").values())[-20:] for rank in range(1, 5)], axis=(0, 1))
    distances = []
    for weights in ([1, 1, 1, 1], [10, 10, 10, 1]):
        optimum = np.average(problem.optimum, axis=0, weights=problem.curvature * np.array(weights)[:, None])
        distances.append(np.linalg.norm(model - optimum))
    assert distances[0] < distances[1]


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "settings",
    [{"solver": "grid"}, {"grid": 10}, {"accuracy": 0.1}, {"steps": 0.0}, {"prune": False}, {"unequal_rates": True}],
)
def test_options_of_the_grid_solver_select_it_even_at_their_defaults(settings: dict) -> None:
    hyper = make_algorithm(AlgorithmConfig("netmax", "netmax", hyper=settings)).hyper
    assert hyper.solver == replace(hyper, period=1.0).solver == pickle.loads(pickle.dumps(hyper)).solver == "grid"
    assert replace(Hyper(), period=1.0).solver == "auto"


@pytest.mark.parametrize(("pulls", "reported"), [([1.0, 1.0, 10.0], 4.0), ([10.0, 1.0, 1.0], 1.0)])
def test_latest_pulls_decide_whether_a_link_is_slow(pulls: list[float], reported: float) -> None:
    """Both links average 4 s. One has just become slow, and the other has recovered and counts as the fastest."""
    node = SimpleNamespace(rank=0, workers=["w1", "w2", "w3"], is_alive=lambda worker: True)
    planner = Planner(period=10.0)
    planner.add_sample(1, 1.0)
    for seconds in pulls:
        planner.add_sample(2, seconds)
    assert planner.estimate_times(node, [0.5, 1.0, 4.0], current_peer=1, elapsed=0.0) == [0.5, 1.0, reported]


def test_search_for_idle_links_compares_each_name_at_most_once() -> None:
    comparisons = []

    class Name(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other):
            comparisons.append(other)
            return str.__eq__(self, other)

    size = 200
    algorithm = NetMax(Hyper())
    algorithm.peer = 3
    algorithm.measured_at = [0.0 if rank < 100 else 99.0 for rank in range(size)]  # the interval is 15 s
    probed = []
    algorithm._planner.probe = lambda _node, peers, _measure: probed.extend(peers)
    node = SimpleNamespace(now=lambda: 100.0, workers=[Name(rank) for rank in range(size)])
    algorithm._probe_idle_links(node, [Name(rank) for rank in range(1, size, 2)])
    assert probed == [1, *range(5, 100, 2)]
    assert len(comparisons) <= size


@pytest.mark.parametrize("points", [1, 7])
def test_grid_solver_finds_the_same_policy_in_blocks(points, monkeypatch) -> None:
    rng = np.random.default_rng(0)
    times = rng.uniform(FAST_PULL, 10 * FAST_PULL, (8, 8))
    np.fill_diagonal(times, STEP)
    whole = find_best_policy(times, Hyper(solver="grid"))
    monkeypatch.setattr("algorithms._netmax_grid.BLOCK_ENTRIES", points * times.size)
    in_blocks = find_best_policy(times, Hyper(solver="grid"))
    assert (in_blocks.cost, in_blocks.lr_rho) == (whole.cost, whole.lr_rho)
    np.testing.assert_array_equal(in_blocks.probs, whole.probs)
