"""Pipeline parallelism: its arithmetic, step times, traffic and plans."""

from collections import Counter
from itertools import combinations, pairwise, permutations

import numpy as np
import pytest

from testbed.api import Layer, PipelinePlan, PipelinePlanner, balance_cuts
from testbed.engines.sim.trial import trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import Compute, SpeedChange, Workload
from tests.support.quadratic import get_models, get_notes, load_builtin, solve_builtin

GOODPUT = 1448 / 1514 / 8
"""Bytes of payload per bit on the wire."""
SCHEDULED = Workload("digits", "mlp", 16, 0.1, momentum=0.9, weight_decay=0.01, clip=0.5, lr_warm_up=400)


def build_star(workers, rate=1e9, delay=1e-4):
    """Build a star with queues of 1,000 frames, since the formulas assume that TCP fills the links."""
    return star([(Channel(rate, delay, 1_514_000),) * 2] * workers)


def train(name, hyper=None, **settings):
    cls = load_builtin(name)
    return trial(cls, cls.Hyper(**(hyper or {})), **{"horizon": 1.5, "workload": SCHEDULED, **settings})


def get_step_time(result, first=2):
    times = {snapshot.version: snapshot.time for snapshot in result.snapshots}
    return (times[max(times)] - times[first]) / (max(times) - first)


@pytest.mark.parametrize(
    "hyper",
    [{}, {"schedule": "1f1b", "layers": 4, "activation_bytes": 100}, {"cuts": "balanced", "replan": 4}, {"stages": 1}],
)
def test_models_equal_those_of_ssgd(hyper):
    expected = get_models(train("ssgd", horizon=0.7), "server")
    models = get_models(train("pipeline", hyper, network=build_star(4), horizon=0.4), "w1")
    for version in range(1, 8):
        np.testing.assert_array_equal(models[version], expected[version])


@pytest.mark.parametrize(("stages", "micro_batches", "size"), [(4, 16, 1000), (3, 8, 40_000), (4, 8, 200_000)])
def test_gpipe_step_time_follows_the_formula(stages, micro_batches, size):
    """The cases are limited by compute, by bandwidth in the forward pass only, and by bandwidth."""
    hyper = {"layers": stages, "activation_bytes": size, "micro_batches": micro_batches}
    result, _ = solve_builtin("pipeline", hyper, workers=stages, step=0.4, network=build_star(stages, 1e8), horizon=12)
    transfer = size * 16 * stages / micro_batches / (1e8 * GOODPUT)
    expected = sum(
        (micro_batches - 1) * max(x, transfer) + stages * x + (stages - 1) * (transfer + 2e-4)
        for x in (0.4 / 3 / micro_batches, 0.8 / 3 / micro_batches)
    )
    assert get_step_time(result) == pytest.approx(expected, rel=0.05)


def test_1f1b_has_the_same_bubble_but_fewer_micro_batches_in_flight():
    hyper = {"layers": 4, "activation_bytes": 1, "micro_batches": 8, "schedule": "1f1b"}
    result, _ = solve_builtin("pipeline", hyper, step=0.8, network=build_star(4), horizon=5)
    assert get_step_time(result) == pytest.approx((8 + 4 - 1) * 0.1, rel=0.01)
    first_stage = [span for span in result.spans if (span["node"], span["phase"]) == ("w1", "compute")]
    order = "".join("F" if span["end"] - span["start"] < 0.05 else "B" for span in first_stage[:16])
    assert order == "FFFFBFBFBFBFBBBB"


def test_traffic_is_the_activations_and_an_all_reduce_per_stage():
    """The MLP has 64 inputs, 64 hidden units and 10 outputs. In a ring of two, each member sends its stage once."""
    rows, sent = train("pipeline", horizon=0.5).messages, Counter()
    for row in rows:
        if row["tag"].startswith("activation") and row["version"] == 1:
            sent[row["source"], row["target"]] += row["bytes"] - 64  # less the header
    assert sent == dict.fromkeys([("w1", "w2"), ("w2", "w1"), ("w3", "w4"), ("w4", "w3")], 2 * 16 * 64 * 4)
    for pair, size in {("w1", "w3"): 4 * 65 * 64, ("w2", "w4"): 4 * 65 * 10}.items():
        shards = [row["bytes"] for row in rows if (row["source"], row["target"]) == pair]
        assert sum(shards[:2]) == pytest.approx(size, abs=2 * 64)


def test_measured_step_time_is_divided_between_the_passes():
    result = train("pipeline", workers=2, compute=Compute(0.02, measured=True), horizon=0.3)
    durations = [
        span["end"] - span["start"] for span in result.spans if (span["node"], span["phase"]) == ("w1", "compute")
    ]
    assert durations[8] == pytest.approx(2 * durations[0]) and durations[0] > 0


def test_model_without_cuts_is_reported():
    result, _ = solve_builtin("pipeline", horizon=0.1)
    assert any("it has no usable cuts" in note["name"] for note in result.notes)


def draw_layers(rng, count):
    return [Layer(share, 1000, int(rng.integers(1, 1000))) for share in rng.dirichlet(np.ones(count))]


@pytest.mark.parametrize("seed", range(40))
def test_balanced_cuts_equal_exhaustive_search(seed):
    rng = np.random.default_rng(seed)
    layers = draw_layers(rng, rng.integers(1, 11))
    stages = rng.integers(1, len(layers) + 1)
    times, rates = rng.uniform(1, 5, stages).tolist(), (10 ** rng.uniform(2.5, 5, stages - 1)).tolist()

    def find_slowest(bounds):
        work = [sum(layer.compute for layer in layers[start:stop]) for start, stop in pairwise(bounds)]
        transfers = [2 * layers[cut - 1].activation_bytes / rate for cut, rate in zip(bounds[1:-1], rates, strict=True)]
        return max([*np.multiply(work, times), *transfers])

    candidates = [[0, *cuts, len(layers)] for cuts in combinations(range(1, len(layers)), stages - 1)]
    bounds = balance_cuts(layers, times, rates)
    assert bounds in candidates and find_slowest(bounds) == pytest.approx(min(map(find_slowest, candidates)))


@pytest.mark.parametrize("order", [[0, 3, 1, 2], [0, 2, 1, 3, 4, 6, 5]])
def test_placement_follows_the_only_chain_of_fast_links(order):
    workers, chain = [f"w{rank}" for rank in range(len(order))], [f"w{rank}" for rank in order]
    links = {worker: {} for worker in workers}
    for a, b in permutations(workers, 2):
        links[a][b] = 0.01, 1e9 if abs(chain.index(a) - chain.index(b)) == 1 else 1e3
    layers = [Layer(1 / len(order), 1000, 1000)] * len(order)
    planner = PipelinePlanner(layers, 8, 1, dict.fromkeys(workers, 0.1), links)
    assert planner.improve(PipelinePlan([workers], list(range(len(order) + 1)))).pipelines == [chain]


def test_slow_worker_gets_fewer_layers():
    hyper = {"layers": 9, "activation_bytes": 10, "cuts": "balanced"}
    result, _ = solve_builtin("pipeline", hyper, workers=3, speeds=(1, 1, 4), network=build_star(3), horizon=0.5)
    assert [get_notes(result, "layers", worker) for worker in ("w1", "w2", "w3")] == [[4], [4], [1]]


def test_replanning_moves_layers_with_their_momentum():
    hyper = {"layers": 10, "activation_bytes": 10, "cuts": "balanced", "replan": 3}
    compute = Compute(0.1, changes=(SpeedChange(0.3, 1, 4),))
    result = train("pipeline", hyper, workers=2, network=build_star(2), compute=compute, horizon=4)
    layers = get_notes(result, "layers", "w2")
    assert (layers[0], layers[-1]) == (5, 2)
    moved = [(row["source"], row["bytes"] - 48) for row in result.messages if row["tag"] == "layer"]
    assert moved == [("w2", 2 * 4 * (65 * 64 + 65 * 10) // 10)] * 3
