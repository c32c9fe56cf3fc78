"""Each step has its own rate. Every gradient is 1 here, so a model is minus the sum of the rates that were applied."""

import math
from dataclasses import replace

import numpy as np
import pytest

from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_document
from testbed.runner.validation.smoke_test_main import SyntheticObjective
from testbed.spec.parsing.yaml_loader import Document
from tests.support.heterogeneous import SPEEDS, build_random_star

BATCH_SIZE = 4


class Slope(SyntheticObjective):
    def __init__(self, run):
        super().__init__(run)
        self.initial[:] = 0
        self._num_workers = len(run.network.workers)

    def gradient(self, model, rank, start, batch_size=None):
        return np.ones_like(model), 1.0

    raw_gradient = gradient


def make_run(tmp_path, entry, schedule, horizon, workers=2, **sections):
    content = {
        "name": "rates",
        "engine": "sim",
        "network": {"preset": "star", "workers": workers, "links": {"bandwidth": "10 Gbit/s", "rtt": "1 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": BATCH_SIZE, "lr": 1, **schedule},
        "compute": {"step": "100 ms"},
        "algorithms": [entry],
        "horizon": {"evaluate_every": "1 ms", **horizon},
        **sections,
    }
    return read_document(Document("rates.yaml", content), tmp_path / "rates.yaml").runs[0]


def train(run, make=None):
    """Return the sum of the rates in each submitted model, by node and version."""
    sums = {}

    def record(snapshot):
        sums.setdefault(snapshot.node, {})[snapshot.version] = -float(snapshot.model[0])

    simulate(run, make or (lambda: make_algorithm(run.algorithm)), Slope(run), record)
    return sums


def cosine(progress):
    return 0.01 + 0.99 * math.cos(math.pi / 2 * min(progress, 1)) ** 2


@pytest.mark.parametrize(
    ("entry", "version"),
    [
        *((name, 4) for name in ("ssgd", "allreduce", "dpsgd", "sgp", "lb_bsp", "sharded_ssgd", "local", "hop")),
        ("streamed_aggregation", 4),
        ({"fedavg": {"local_steps": 2}}, 2),
        ({"fedprox": {"local_steps": 4, "proximal": 0}}, 1),
        ({"scaffold": {"local_steps": 4}}, 1),
        ({"rmfl": {"local_steps": 4, "beta": 0}}, 1),
        ({"diloco": {"local_steps": 1, "outer_lr": 1, "outer_momentum": 0, "synchronous_steps": 1}}, 4),
        ({"dga": {"local_steps": 2}}, 2),
    ],
    ids=str,
)
def test_a_drop_applies_from_its_step(tmp_path, entry, version):
    """As with MultiStepLR, four steps have the rates 1, 1, 0.1 and 0.1."""
    sums = train(make_run(tmp_path, entry, {"lr_drops": {"2 steps": 0.1}}, {"time": "1 s"}))
    assert {round(own[version], 5) for own in sums.values() if version in own} == {2.2}


def test_an_asynchronous_server_uses_the_rate_of_the_gradient(tmp_path):
    sums = train(make_run(tmp_path, "asgd", {"lr_drops": {"2 steps": 0.1}}, {"time": "1 s"}, workers=1))
    assert sums["server"][4] == pytest.approx(2.2)


@pytest.mark.parametrize("name", ["ssgd", "fedavg", "fedprox"])
def test_dropped_updates_do_not_advance_the_schedule(tmp_path, name):
    """Rounds use two of four workers, whose steps are thus 8 samples. The slowest worker misses some rounds."""
    steps = 1 if name == "ssgd" else 3
    hyper = {"fraction": 0.5, "over_selection": 2} | ({} if name == "ssgd" else {"local_steps": steps})
    hyper |= {"proximal": 0, "partial": False} if name == "fedprox" else {}
    compute = {"step": "100 ms", "slowdown": [1, 1.1, 1.2, 2.7]}
    run = make_run(tmp_path, {name: hyper}, {"lr_cosine": 160}, {"time": "5 s"}, workers=4, compute=compute)
    expected = sum(cosine(8 * step / 160) for step in range(6 * steps))
    assert train(run)["server"][6] == pytest.approx(expected)


@pytest.mark.parametrize(
    "horizon", [{"rounds": 8}, {"samples": 64}, {"rounds": 8, "samples": 999, "time": "9000 s"}], ids=str
)
@pytest.mark.parametrize(
    "entry",
    [
        "ssgd",
        "allreduce",
        {"fedavg": {"local_steps": 1}},
        {"diloco": {"local_steps": 1, "outer_lr": 1, "outer_momentum": 0}},
    ],
    ids=str,
)
def test_a_percentage_follows_the_nearest_limit(tmp_path, entry, horizon):
    schedule = {"lr_cosine": "100%", "lr_warm_up": "25%", "lr_drops": {"75%": 0.5}}
    rates = [cosine(step / 8) * min(1, 0.1 + 0.9 * step / 2) * (0.5 if step >= 6 else 1) for step in range(8)]
    (sums,) = train(make_run(tmp_path, entry, schedule, horizon)).values()
    assert sums[7] == pytest.approx(sum(rates[:7]), rel=1e-4)


@pytest.mark.parametrize("slowdown", [1, 4])
def test_local_steps_finish_their_decay_at_the_deadline(tmp_path, slowdown):
    entry = {"fedavg": {"local_steps": 40 // slowdown}}
    compute = {"step": "100 ms", "slowdown": slowdown}
    run = make_run(tmp_path, entry, {"lr_cosine": "100%"}, {"time": "4.01 s"}, compute=compute)
    expected = sum(cosine(0.1 * slowdown * step / 4.01) for step in range(40 // slowdown))
    assert train(run)["server"][1] == pytest.approx(expected, rel=1e-3)


@pytest.mark.parametrize(
    "name", ["acco", "allreduce", "demo", "dgc", "powersgd", "sharded_ssgd", "streamed_aggregation"]
)
def test_replicas_stay_identical_with_a_deadline(tmp_path, name):
    run = make_run(tmp_path, name, {"lr_cosine": "100%"}, {"time": "3 s"}, workers=len(SPEEDS))
    compute = replace(run.compute, step=0.01, slowdown=tuple(SPEEDS))
    run = replace(run, network=build_random_star(len(SPEEDS)), compute=compute)
    original = make_algorithm(run.algorithm)

    class EveryReplica(type(original)):
        async def worker(self, node):
            node.rank = 0  # so that every worker submits its models
            await super().worker(node)

    sums = train(run, lambda: EveryReplica(original.hyper))
    first, *others = (sums[worker] for worker in run.network.workers)
    assert len(others) == len(SPEEDS) - 1
    for other in others:
        common = first.keys() & other.keys()
        assert len(common) > 3
        assert all(first[version] == other[version] for version in common)
