"""Rounds, epochs, schedules and sampled clients together give the rounds and the rates of a plain loop."""

import os
from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from itertools import count

import pytest

from algorithms.fedavg import FedAvg
from testbed.api import Algorithm, FederatedOptions, FederatedServer, select_clients
from testbed.engines.sim.simulate import DeadlockError, simulate
from testbed.node import polling
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_experiment
from testbed.workload.objective import Objective
from tests.support.edited_project import MINE, Project
from tests.support.recipes import NETWORK, NUM_WORKERS, STAR, Recipe


class Outcome:
    """A simulated run, with the rates of each worker's jobs and each node's last version."""

    def __init__(self, directory, sections, algorithm=None):
        self.run = run = read_experiment(Project(directory, **sections).file).runs[0]
        self.rates = defaultdict(list)
        objective = Objective.from_run(run)
        self.sizes = list(map(len, objective.parts))
        objective.train = partial(self._train, objective.train)
        snapshots = []
        self.result = simulate(run, lambda: algorithm or make_algorithm(run.algorithm), objective, snapshots.append)
        self.versions = {snapshot.node: snapshot.version for snapshot in snapshots}

    def _train(self, train, model, rank, *arguments):
        self.rates[rank].append(arguments[-1])
        return train(model, rank, *arguments)

    def list_selections(self):
        selections = defaultdict(list)
        for message in self.result.rows["messages"]:
            if message["tag"] == "model":
                selections[message["version"]].append(self.run.network.workers.index(message["target"]))
        return dict(selections)

    def assert_follows(self, recipe, selections):
        rounds = recipe.run_loop(self.sizes, selections)
        assert set(self.versions.values()) == {len(rounds)}
        for rates in rounds:
            for rank, expected in rates.items():
                assert self.rates[rank].pop(0) == pytest.approx(expected, abs=2e-4)  # positions are whole samples


@pytest.mark.parametrize("seed", range(int(os.environ.get("GENERATED_RECIPES", "24"))))
def test_fedavg_follows_a_plain_loop(tmp_path, seed):
    recipe = Recipe.draw(seed)
    outcome = Outcome(tmp_path, recipe.to_sections())
    outcome.assert_follows(recipe, outcome.list_selections())


def make_sections(algorithm, horizon, **changes):
    recipe = Recipe(horizon, {"lr_warm_up": 900}, {"fraction": 1, "local_epochs": 1}, {"quantity": 0.5})
    return recipe, recipe.to_sections() | {"algorithms": [algorithm], "network": STAR, **changes}


def test_cosine_follows_a_plain_loop_if_classes_are_divided_unequally(tmp_path):
    recipe = Recipe(
        {"epochs": 4}, {"lr_cosine": 5000}, {"fraction": 1, "local_epochs": 1}, {"dirichlet_per_class": 0.3}
    )
    outcome = Outcome(tmp_path, recipe.to_sections())
    outcome.assert_follows(recipe, outcome.list_selections())


def test_epochs_without_a_server_follow_a_plain_loop(tmp_path):
    recipe, sections = make_sections({"diloco": {"local_epochs": 1}}, {"epochs": 3})
    Outcome(tmp_path, sections).assert_follows(recipe, [range(NUM_WORKERS)] * 3)


@pytest.mark.parametrize(
    ("name", "hyper", "pace"), [("fedbuff", {}, 6), ("divshare", {}, 6), ("fedbuff", {"fraction": 0.5}, 3)]
)
def test_asynchronous_workers_keep_one_pace_whatever_their_data(tmp_path, name, hyper, pace):
    recipe, sections = make_sections({name: {"local_epochs": 1, **hyper}}, {"samples": 10})
    outcome = Outcome(tmp_path, sections)
    for jobs in list(outcome.rates.values())[:pace]:
        assert jobs[0] == pytest.approx([recipe.get_rate(10 * pace * step) for step in range(len(jobs[0]))])


@dataclass(frozen=True)
class Plain:
    fraction: float = 0.5


@dataclass(frozen=True)
class Federated(Plain, FederatedOptions):
    pass


class OneRound(Algorithm):
    roles = ("server",)

    async def server(self, node):
        await node.broadcast(self.choose(node), "model", node.initial_model())
        node.snapshot(node.initial_model(), 1)

    async def worker(self, node):
        message = await node.recv("model")
        assert not message.meta
        await node.train(await node.train(message.vector, 2), 2)
        await node.sleep(9)


@pytest.mark.parametrize(
    ("hyper", "choose", "pace", "warns"),
    [
        (Plain(), lambda node: node.workers, 6, False),
        (Federated(), lambda node: node.workers, 6, False),
        (Plain(), lambda node: select_clients(node, Plain()), 3, False),
        (Plain(), lambda node: node.start_round(["w1"]) or ["w1"], 1, False),
        (Plain(), lambda node: ["w1"], 6, True),
    ],
)
def test_sampling_is_observed_and_not_inferred_from_a_name(tmp_path, hyper, choose, pace, warns):
    algorithm = OneRound(hyper)
    algorithm.choose = choose
    recipe, sections = make_sections(MINE, {"time": "1 s"})
    outcome = Outcome(tmp_path, sections, algorithm)
    first, second = next(iter(outcome.rates.values()))
    rates = first + second if pace < NUM_WORKERS else first
    assert rates == pytest.approx([recipe.get_rate(10 * pace * step) for step in range(len(rates))])
    assert any("start_round" in note["name"] for note in outcome.result.rows.get("notes", ())) == warns


class Personalised(FedAvg):
    """Sends one model per client, and samples them only once."""

    async def server(self, node):
        model = node.initial_model()
        server = FederatedServer(node, self.hyper)
        size = len(self.choose(node))
        for version in count():
            clients = [node.workers[(version + index) % NUM_WORKERS] for index in range(size)]
            for client in clients:
                await server.broadcast([client], "model", model, version=version)
            await node.gather("trained", clients, version=version)
            node.snapshot(model, version + 1)


@pytest.mark.parametrize("fraction", [0.5, 1])
def test_round_starts_with_its_first_model(tmp_path, fraction):
    recipe = Recipe({"rounds": 4}, {"lr_cosine": 900}, {"fraction": fraction, "local_steps": 5}, "iid")
    outcome = Outcome(tmp_path, recipe.to_sections(), Personalised(FedAvg.Hyper(**recipe.hyper)))
    outcome.assert_follows(recipe, outcome.list_selections())


@pytest.mark.parametrize("later_clients", [2, NUM_WORKERS])
def test_undeclared_sampling_after_full_rounds_warns(tmp_path, later_clients):
    class WarmUp(FedAvg):
        async def server(self, node):
            server = FederatedServer(node, self.hyper)
            for version in count():
                clients = node.workers if version < 2 else node.workers[:later_clients]
                await server.broadcast(clients, "model", node.initial_model(), version=version)
                await server.gather("trained", clients, version=version)
                node.snapshot(node.initial_model(), version + 1)

    _, sections = make_sections(MINE, {"rounds": 4})
    notes = Outcome(tmp_path, sections, WarmUp(FedAvg.Hyper())).result.rows.get("notes", ())
    assert any("start_round" in note["name"] for note in notes) == (later_clients < NUM_WORKERS)


def test_subclass_may_choose_its_own_clients(tmp_path):
    recipe = Recipe({"rounds": 4}, {"lr_cosine": 900}, {"fraction": 1, "local_steps": 5}, "iid")
    algorithm = FedAvg(FedAvg.Hyper(**recipe.hyper))
    algorithm.choose = lambda node: FedAvg.choose(algorithm, node)[:2]
    Outcome(tmp_path, recipe.to_sections(), algorithm).assert_follows(recipe, [[0, 1]] * 4)


@pytest.mark.parametrize("samples", [610, 900])
@pytest.mark.parametrize("name", ["diloco", "fedprox", "scaffold", "splitfed", "overlap_fedavg", "planned_gossip"])
def test_last_round_is_finished_by_distant_workers(tmp_path, name, samples):
    _, sections = make_sections({name: {"local_steps": 5}}, {"samples": samples}, network=NETWORK)
    sections["workload"]["model"] = "mlp"
    assert set(Outcome(tmp_path, sections).versions.values()) == {3}  # a round has 300 samples


class Reticent(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for version in count(1):
            model = await node.train(model, 1)
            if version in self.hyper:
                node.snapshot(model, version)


@pytest.mark.parametrize("versions", [(), (1,), range(40, 10**6, 40)])
def test_algorithm_that_withholds_its_model_ends(tmp_path, versions):
    _, sections = make_sections(MINE, {"samples": 3000})
    assert 3000 <= Outcome(tmp_path, sections, Reticent(versions)).result.num_samples <= 3300 + 60


@dataclass
class Polling(Algorithm):
    tag: str = "update"
    interval: float = 1.0
    sleep: float = 0.0
    deadline: float = 0.0
    hyper = None
    roles = ("server",)

    async def server(self, node):
        while not node.poll(self.tag) and not (self.deadline and node.now() > self.deadline):
            await node.sleep(self.interval)
        node.snapshot(node.initial_model(), 1)
        await node.sleep(1)

    async def worker(self, node):
        await node.sleep(self.sleep)
        await node.send(node.server, "update")
        await node.recv("model")


def poll(directory, **options):
    sections = {"algorithms": [MINE], "horizon": {"rounds": 1, "target": "80%"}}
    return Outcome(directory, sections, Polling(**options)).result.end_time


def test_polling_is_a_deadlock_only_if_nothing_else_can_happen(tmp_path, monkeypatch):
    monkeypatch.setattr(polling, "MIN_POLLS", 1000)
    with pytest.raises(DeadlockError, match="server polls for 'typo'; w1 waits for 'model'"):
        poll(tmp_path, tag="typo")
    assert poll(tmp_path, sleep=9000) == pytest.approx(9000, abs=2)
    assert poll(tmp_path, tag="typo", deadline=9000) == pytest.approx(9000, abs=2)


@pytest.mark.slow
def test_server_may_poll_every_millisecond_while_workers_sleep(tmp_path):
    assert poll(tmp_path, interval=0.001, sleep=1200) == pytest.approx(1200, abs=1)
