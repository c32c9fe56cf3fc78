"""No built-in algorithm downloads the initial model, and its workers train as if they had."""

from dataclasses import dataclass

import numpy as np
import pytest

from algorithms.fedavg import FedAvg
from algorithms.fedavg import Hyper as FedAvgHyper
from testbed.api import Algorithm, send_model
from testbed.engines.sim.trial import trial
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import AlgorithmConfig, Failure

MODEL_BYTES = 4 * (64 * 32 + 32 + 32 * 10 + 10)
"""The digits' MLP has one hidden layer of 32 units."""
STEP = 0.02
ONE_WAY = 0.02
"""Seconds for a header, with a margin. The first transfer of a model takes a round trip more."""
VARIANTS = [
    ("fedavg", {"timeout": 1.0}),
    ("fedavg", {"fraction": 0.5, "over_selection": 1.5}),
    ("fedavg", {"send_order": "slowest_first"}),
    ("fedavg", {"ciphertext_expansion": 2.5, "decryption_time": 0.1}),
    ("fedbuff", {"fraction": 0.5}),
    ("scaffold", {"fraction": 0.5}),
]


def run(name, same_start=True, horizon=0.6, changes=None, **hyper):
    kind = find_algorithm(AlgorithmConfig(name, name))
    return trial(kind, kind.Hyper(**hyper), workers=4, horizon=horizon, same_start=same_start, **(changes or {}))


def list_downloads(result, version=0):
    """Return the workers that received a model of this version from a server."""
    models = [row for row in result.messages if row["version"] == version and row["bytes"] > MODEL_BYTES]
    return sorted(row["target"] for row in models if row["source"] not in ("w1", "w2", "w3", "w4"))


@pytest.mark.parametrize(("name", "hyper"), [*((name, {}) for name in BUILTIN_ALGORITHMS), *VARIANTS], ids=str)
def test_no_model_reaches_a_worker_before_the_first_step(name, hyper):
    result = run(name, horizon=0.15, **hyper)
    first_step = min(span["start"] for span in result.spans if span["phase"] == "compute")
    early = [row for row in result.messages if row["arrived"] is not None and row["arrived"] <= first_step]
    assert [row for row in early if row["bytes"] > MODEL_BYTES] == []
    assert first_step < 2.5 * ONE_WAY  # GSSP's workers first register


@pytest.mark.parametrize("name", ["fedavg", "fedprox", "rmfl", "ssgd"])
def test_synchronous_models_are_those_after_a_download(name):
    built, downloaded = (run(name, same_start) for same_start in (True, False))
    assert (list_downloads(built), list_downloads(downloaded)) == ([], ["w1", "w2", "w3", "w4"])
    assert built.snapshots[1].time < downloaded.snapshots[1].time
    for first, second in zip(built.snapshots, downloaded.snapshots, strict=False):
        np.testing.assert_array_equal(first.model, second.model)


@pytest.mark.parametrize(("name", "hyper"), [("fedavg", {"local_steps": 50}), ("fedasync", {"local_steps": 50})])
def test_only_a_restarted_worker_downloads(name, hyper):
    result = run(name, changes={"failures": (Failure("w2", 0.1, 0.1),)}, **hyper)
    assert list_downloads(result) == ["w2"]


def test_model_that_training_leaves_unchanged_is_transmitted():
    assert list_downloads(run("fedavg", local_steps=0), version=1) == ["w1", "w2", "w3", "w4"]


def test_subclass_with_its_own_worker_receives_the_whole_model():
    received = []

    class Plain(FedAvg):
        async def worker(self, node):
            message = await node.recv("model")
            received.append(np.array_equal(message.vector, node.initial_model()))

    assert list_downloads(trial(Plain, FedAvgHyper(), workers=4, horizon=0.1, same_start=True)) == []
    assert received == [True] * 4


@pytest.mark.parametrize(("helper", "offset", "is_sent"), [(True, 0, False), (True, 1, True), (False, 0, True)])
def test_only_the_helper_omits_a_model_and_only_the_initial_one(helper, offset, is_sent):
    received = []

    class Sender(Algorithm):
        roles = ("server",)

        @dataclass(frozen=True)
        class Hyper: ...

        async def server(self, node):
            model = node.initial_model() + offset
            await (send_model(node, ["w1"], "model", model) if helper else node.send("w1", "model", model))

        async def worker(self, node):
            message = await node.recv("model")
            received.append(np.array_equal(message.vector, node.initial_model() + offset))

    assert list_downloads(trial(Sender, workers=1, horizon=0.2, same_start=True)) == ["w1"] * is_sent
    assert received == [True]
