"""A custom server's schedule follows the workers that train, however it orders its messages."""

from collections import Counter
from dataclasses import dataclass
from itertools import count

import pytest

from algorithms.fedavg import FedAvg
from testbed.api import Algorithm, FederatedClient, select_clients
from testbed.spec.engines import ENGINES
from tests.sim.test_recipes import Outcome, Plain
from tests.support.edited_project import MINE
from tests.support.recipes import NETWORK, NUM_WORKERS, STAR, Recipe

STEPS = 3
ROUNDS = 8
RECIPE = Recipe({"rounds": ROUNDS}, {"lr_cosine": 1500}, {"fraction": 1, "local_steps": STEPS}, "iid")


@dataclass
class Scripted(Algorithm):
    """A round is a script such as "model:chosen train:all gather". Only the chosen workers send updates.

    A second script after "|" applies from the third round.
    """

    hyper: Plain
    script: str
    roles = ("server",)

    async def server(self, node):
        self.trainers = []
        for version in count(1):
            script = self.script.split("|")[0 if version <= 2 else -1]
            if "unselected" not in script:
                chosen = select_clients(node, self.hyper)
            for step in script.split():
                action, _, group = step.partition(":")
                peers = chosen if group == "chosen" else node.workers
                if action == "declare":
                    node.start_round(peers)
                if action == "gather":
                    await node.gather("update", chosen)
                    node.snapshot(node.initial_model(), version)
                    continue
                if action == "train":
                    self.trainers.append(list(map(node.workers.index, peers)))
                vector = node.initial_model() if action == "model" else None
                await node.broadcast(peers, "step", vector, version=version, meta={action: chosen})

    async def worker(self, node):
        while True:
            meta = (await node.recv("step")).meta
            assert len(meta) == 1
            if "probe" in meta:
                await node.gradient(node.initial_model())
            if "train" in meta:
                model = await node.train(node.initial_model(), STEPS)
                if node.name in meta["train"]:
                    await node.send(node.server, "update", model)


def run(directory, algorithm, **changes):
    return Outcome(directory, RECIPE.to_sections() | {"algorithms": [MINE], "network": STAR, **changes}, algorithm)


def hide_workers(monkeypatch):
    """Let the server see only what it would on real hosts."""
    monkeypatch.setattr("testbed.node.round_plan.ENGINES", {"sim": ENGINES["hosts"]})
    monkeypatch.setattr("testbed.compute.inline.InlineBackend.count_train_jobs", lambda self: Counter())


def has_warning(outcome, text="schedule"):
    return any(text in note["name"] for note in outcome.result.rows.get("notes", ()))


@pytest.mark.parametrize("fraction", [0.2, 0.5, 0.9])
@pytest.mark.parametrize(
    "script",
    [
        "train:all gather model:chosen",
        "train:all gather model:all",
        "model:chosen train:chosen gather",
        "model:all train:chosen gather",
        "wait:all model:chosen wait:all train:chosen gather wait:all",
        "wait:all model:chosen train:chosen gather | declare:all train:all gather",
    ],
)
def test_rates_are_those_of_a_plain_loop(tmp_path, script, fraction):
    algorithm = Scripted(Plain(fraction), script)
    outcome = run(tmp_path, algorithm)
    outcome.assert_follows(RECIPE, algorithm.trainers)
    assert not has_warning(outcome)


@pytest.mark.parametrize("group", ["all", "chosen"])
def test_announcement_is_replaced_in_a_round_without_a_leading_model(tmp_path, group):
    """A worker's first job may precede any announcement."""
    algorithm = Scripted(Plain(), f"train:chosen gather model:{group}")
    outcome = run(tmp_path, algorithm)
    rounds = RECIPE.run_loop(outcome.sizes, algorithm.trainers)
    for rank, jobs in outcome.rates.items():
        expected = [pytest.approx(rates[rank]) for rates in rounds if rank in rates]
        assert jobs[1 : len(expected)] == expected[1:]
    assert has_warning(outcome, "starts too fast")
    assert not has_warning(outcome, "more workers train")


@pytest.mark.parametrize(
    ("script", "warns"),
    [
        ("train:all gather model:chosen", True),
        ("model:all train:all gather", True),
        ("model:chosen train:all gather", True),
        ("model:all train:chosen gather", False),
        ("declare:all train:all gather model:chosen", False),
        ("declare:all model:all train:all gather", False),
        ("wait:all model:chosen train:chosen gather", False),
        ("model:chosen train:chosen gather model:all", False),
    ],
)
def test_server_that_cannot_observe_its_workers_warns_unless_the_rates_are_right(tmp_path, monkeypatch, script, warns):
    hide_workers(monkeypatch)
    algorithm = Scripted(Plain(), script)
    outcome = run(tmp_path, algorithm)
    assert has_warning(outcome, "on real hosts") == warns
    if not warns:
        outcome.assert_follows(RECIPE, algorithm.trainers)


def test_selection_lapses_with_a_warning_if_the_server_stops_selecting(tmp_path):
    algorithm = Scripted(Plain(), "model:chosen train:chosen gather | unselected train:all gather")
    outcome = run(tmp_path, algorithm)
    rounds = RECIPE.run_loop(outcome.sizes, algorithm.trainers)
    for rank, expected in rounds[-1].items():
        assert outcome.rates[rank][sum(rank in rates for rates in rounds) - 1] == pytest.approx(expected)
    assert has_warning(outcome, "more workers train")


@pytest.mark.parametrize("period", [1, 2])
@pytest.mark.parametrize("is_remote", [False, True])
def test_server_may_declare_once_and_rotate_its_clients(tmp_path, monkeypatch, period, is_remote):
    if is_remote:
        hide_workers(monkeypatch)
    turns = [[2 * turn % NUM_WORKERS, (2 * turn + 1) % NUM_WORKERS] for turn in range(2 * ROUNDS)]

    class Rotating(Scripted):
        async def server(self, node):
            node.start_round(node.workers[:2])
            for version, ranks in enumerate(turns, 1):
                clients = [node.workers[rank] for rank in ranks]
                await node.broadcast(clients, "step", node.initial_model(), version=version, meta={"train": clients})
                await node.gather("update", clients)
                if version % period == 0:
                    node.snapshot(node.initial_model(), version)

    outcome = run(tmp_path, Rotating(Plain(), ""))
    outcome.assert_follows(RECIPE, turns)
    assert not has_warning(outcome)


def test_workers_that_train_without_messages_do_not_lag(tmp_path):
    class Unprompted(Scripted):
        async def server(self, node):
            for version in count(1):
                chosen = select_clients(node, self.hyper)
                await node.gather("update", node.workers)
                await node.broadcast(chosen, "mean", node.initial_model(), version=version)
                node.snapshot(node.initial_model(), version)

        async def worker(self, node):
            while True:
                await node.send(node.server, "update", await node.train(node.initial_model(), STEPS))
                await node.sleep(0.1)

    run(tmp_path, Unprompted(Plain(0.2), "")).assert_follows(RECIPE, [range(NUM_WORKERS)] * ROUNDS)


@pytest.mark.parametrize(
    ("script", "warns"), [("model:all train:all gather", True), ("model:all probe:all train:chosen gather", False)]
)
def test_model_that_precedes_training_keeps_the_declared_pace(tmp_path, script, warns):
    algorithm = Scripted(Plain(), script)
    outcome = run(tmp_path, algorithm)
    rank = algorithm.trainers[0][0]
    first = script.count("probe")  # a gradient is a step too
    assert outcome.rates[rank][0] == pytest.approx([RECIPE.get_rate(30 * (first + step)) for step in range(STEPS)])
    assert has_warning(outcome) == warns


@pytest.mark.parametrize("options", [{"over_selection": 2}, {"timeout": 0.1, "quorum": 1}])
def test_stragglers_of_a_copy_keep_the_rates_of_the_original(tmp_path, monkeypatch, options):
    hyper = {"fraction": 0.4, "local_steps": STEPS, **options}
    sections = {
        "network": NETWORK,
        "compute": {"step": "20 ms", "slowdown": [1, 1, 9, 1, 4, 30]},
        "horizon": {"rounds": 25, "target": "80%"},
    }
    copy = run(tmp_path, FedAvg(FedAvg.Hyper(**hyper)), **sections)
    assert copy.rates == run(tmp_path, None, algorithms=[{"fedavg": hyper}], **sections).rates
    assert not has_warning(copy)
    hide_workers(monkeypatch)
    assert not has_warning(run(tmp_path, FedAvg(FedAvg.Hyper(**hyper)), **sections))


@pytest.mark.parametrize("local_steps", [(1, 2, 3, 4, 5, 6), dict(enumerate(range(1, 7))), "1234561x"])
def test_local_steps_may_have_any_type(tmp_path, local_steps):
    class Uneven(FedAvg):
        async def worker(self, node):
            client = FederatedClient(node, self.hyper)
            while True:
                model = (await client.recv("model")).vector
                trained = await node.train(model, int(self.hyper.local_steps[node.rank]))
                await client.send("trained", trained, origin=model, meta={"samples": 1})

    outcome = run(tmp_path, Uneven(FedAvg.Hyper(local_steps=local_steps)), horizon={"samples": 500, "target": "80%"})
    assert outcome.versions == {"server": 3}  # a round has 210 samples
