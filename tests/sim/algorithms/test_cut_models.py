"""A cut model sends what its real halves would, whatever the way in which it is written."""

import numpy as np
import pytest

from testbed.spec.run import Workload
from testbed.workload.layout import list_shapes
from tests.sim.algorithms.test_pipeline import GOODPUT, build_star, get_step_time, train
from tests.support.quadratic import get_models

pytestmark = pytest.mark.exhaustive

HEADER_BYTES = {"gradient": 48, "activations": 64, "activation gradient": 64}
MODELS = """
import torch
from torch import nn

class TwoLayers(nn.Module):
    def __init__(self, order=("body", "head"), trains_body=True):
        super().__init__()
        layers = {"body": nn.Linear(64, 32), "head": nn.Linear(32, 10)}
        for name in order:
            setattr(self, name, layers[name])
        self.trains_body = trains_body

    def forward(self, x):
        features = self.body(x.flatten(1)).relu()
        return self.head(features if self.trains_body else features.detach())

def body_first():
    return TwoLayers()

def head_first():
    return TwoLayers(("head", "body"))

def detached():
    return TwoLayers(trains_body=False)

def frozen():
    model = TwoLayers()
    model.body.requires_grad_(False)
    return model

def untied():
    return nn.Sequential(nn.Flatten(), *(nn.Linear(64, 64, bias=False) for _ in range(4)), nn.Linear(64, 10))

def tied():
    model = untied()
    model[4].weight = model[1].weight
    return model

def batch_norm():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 32), nn.BatchNorm1d(32), nn.Linear(32, 10))
"""


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    file = tmp_path_factory.mktemp("models") / "models.py"
    file.write_text(MODELS)

    def run(algorithm, model, hyper=None, rate=1e9, horizon=0.4, **settings):
        workload = Workload("digits", f"{file}:{model}", 16, 0.1, **settings)
        return train(algorithm, hyper, workload=workload, network=build_star(2, rate), horizon=horizon)

    return run


def list_sizes(result, tag):
    return {row["bytes"] - HEADER_BYTES[tag] for row in result.messages if row["tag"] == tag}


def test_stages_sum_the_gradient_of_a_tied_weight(run):
    """In a ring of two, each member sends the size of the weight."""
    tied, untied = (get_step_time(run("pipeline", model, rate=1e6, horizon=2)) for model in ("tied", "untied"))
    assert tied - untied == pytest.approx(4 * 64 * 64 / (1e6 * GOODPUT), rel=0.15)


def test_halves_exchange_a_tied_weight_and_its_gradient(run):
    result = run("splitfed", "tied")
    assert list_sizes(result, "gradient") == {4 * 64 * (16 + 64)}
    assert list_sizes(result, "activations") == {4 * 64 * 16, 4 * 64 * (16 + 64)}


@pytest.mark.parametrize("layers", ["traced", "equal", "payload"])
def test_order_of_attributes_does_not_change_the_halves(run, layers):
    hyper = {"shared_server": True, "local_steps": 2}
    settings = {}
    if layers == "equal":
        hyper |= {"layers": 2, "activation_bytes": 4}
    if layers == "payload":
        settings = {"payload": 246_824, "payload_shapes": list_shapes("lenet")}
    body_first = get_models(run("splitfed", "body_first", hyper, **settings), "server")[2]
    head_first = get_models(run("splitfed", "head_first", hyper, **settings), "server")[2]
    np.testing.assert_allclose(np.roll(body_first, 33 * 10), head_first, atol=1e-7)


@pytest.mark.parametrize("model", ["frozen", "detached"])
def test_frozen_layers_receive_no_gradient(run, model):
    result = run("splitfed", model, {"local_steps": 2})
    assert list_sizes(result, "activations") == {4 * 32 * 16}
    assert not list_sizes(result, "gradient")
    assert 2 in get_models(result, "server")
    assert list_sizes(run("pipeline", model), "activation gradient") == {0}


@pytest.mark.parametrize(
    ("model", "count", "warns"), [("batch_norm", 8, True), ("batch_norm", 2, False), ("tied", 8, False)]
)
def test_micro_batches_with_batch_norm_warn(run, model, count, warns):
    result = run("pipeline", model, {"micro_batches": count}, horizon=0.1)
    assert ("statistics of whole batches of 16" in str(result.notes)) == warns
