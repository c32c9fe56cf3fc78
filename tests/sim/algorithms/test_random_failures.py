"""Every algorithm under random failure schedules."""

from dataclasses import replace

import pytest

from testbed.spec.run import AlgorithmConfig
from tests.support.random_failures import check_simulation, generate_run, list_seeds

pytestmark = pytest.mark.exhaustive

SEEDS = list_seeds(range(110))


@pytest.mark.parametrize("seed", SEEDS)
def test_schedule_is_handled_and_replays_identically(seed):
    check_simulation(generate_run(seed, "sim"))


GOSSIP = [
    ("netmax", {"period": 1.0, "unequal_rates": True}),
    ("netmax", {"period": 1.0, "grid": 3, "graph": "ring"}),
    ("netmax", {"period": 1.0, "unequal_rates": True, "graph": "measured"}),
    ("adpsgd", {"graph": "measured"}),
    ("adpsgd", {"graph": "complete"}),
    ("adpsgd", {"graph": "bipartite"}),
    ("adpsgd_pull", {"graph": "ring"}),
    ("adpsgd", {"wait_free": False}),
    ("adpsgd", {"wait_free": False, "graph": "complete"}),
    ("netmax", {"period": 0.0, "pull_fraction": 0.3, "graph": "ring"}),
]
GOSSIP_SEEDS = list_seeds(range(30))


@pytest.mark.parametrize("seed", GOSSIP_SEEDS)
def test_gossip_graphs_survive_the_schedule(seed):
    name, hyper = GOSSIP[seed % len(GOSSIP)]
    check_simulation(replace(generate_run(seed, "sim"), algorithm=AlgorithmConfig(name, name, hyper=hyper)))


LAYERS = {"layers": 6, "activation_bytes": 64}
STAGED = [
    ("pipeline", {**LAYERS, "cuts": "balanced", "replan": 3, "schedule": "1f1b"}),
    ("splitfed", {**LAYERS, "local_steps": 2}),
    ("streamed_aggregation", {"chunks": 4, "slots": 2}),
    ("pipeline", {"layers": 2, "activation_bytes": 64}),
    ("splitfed", {**LAYERS, "local_steps": 2, "shared_server": True}),
    ("streamed_aggregation", {"chunks": 4, "levels": 2, "bound": 2}),
]
STAGED_SEEDS = list_seeds(range(18))


@pytest.mark.parametrize("seed", STAGED_SEEDS)
def test_stages_and_streams_survive_the_schedule(seed):
    name, hyper = STAGED[seed % len(STAGED)]
    check_simulation(replace(generate_run(seed, "sim"), algorithm=AlgorithmConfig(name, name, hyper=hyper)))
