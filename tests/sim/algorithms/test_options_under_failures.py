"""Random combinations of the shared options under random failure schedules."""

from dataclasses import fields, replace
from functools import partial

import numpy as np
import pytest

from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import find_algorithm, make_algorithm
from testbed.spec.run import AlgorithmConfig
from tests.support.quadratic import Quadratic
from tests.support.random_failures import check_run, generate_run, list_seeds

NAMES = ["ssgd", "fedavg", "fedprox", "rmfl", "clustered_fl"]
CHOICES = [
    [{}, {"quorum": 1}, {"timeout": 1.0}, {"timeout": 1.5, "quorum": 2}],
    [{}, {"fraction": 0.5}, {"fraction": 0.5, "over_selection": 1.5}, {"fraction": 0.7, "over_selection": 2}],
    [{}, {"send_order": "slowest_first"}],
    [{"aggregator": "median"}, {"aggregator": "krum"}, {"ciphertext_expansion": 1.5, "decryption_time": 0.02}],
    [{}, {"server_optimiser": "fedavgm"}, {"worker_momentum": 0.5}],
    [{}, {"faulty": 1, "attack_scale": 0.5}, {"dp_clip": 1.0, "dp_noise": 0.01}],
]
SEEDS = [pytest.param(seed, marks=[pytest.mark.exhaustive] * (seed >= 5)) for seed in list_seeds(range(40))]


def generate_algorithm(seed):
    rng, name = np.random.default_rng(seed), NAMES[seed % len(NAMES)]
    accepted = {field.name for field in fields(find_algorithm(AlgorithmConfig(name, name)).Hyper)}
    hyper = {"local_steps": 3} | {key: value for group in CHOICES for key, value in rng.choice(group).items()}
    return AlgorithmConfig(name, name, hyper={key: value for key, value in hyper.items() if key in accepted})


@pytest.mark.parametrize("seed", SEEDS)
def test_schedule_is_handled_and_replays_identically(seed):
    run = replace(generate_run(seed, "sim"), algorithm=generate_algorithm(seed))
    print(run.algorithm.name, run.algorithm.hyper, *run.failures, sep="\n")
    outcomes = []
    for _ in range(2):
        snapshots, problem = [], Quadratic(len(run.network.workers), run.workload)
        rows = simulate(run, partial(make_algorithm, run.algorithm), problem, snapshots.append).rows
        tables = {name: list(rows.get(name, [])) for name in ("messages", "spans", "notes")}
        outcomes.append((tables, [snapshot.model.tobytes() for snapshot in snapshots]))
    assert outcomes[0] == outcomes[1]
    check_run(run, outcomes[0][0])
