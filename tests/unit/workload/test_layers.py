"""Layers of built-in, custom and payload models, and their validation."""

import pytest
import torch
from torch import nn

from testbed.api import Layer
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import Workload
from testbed.workload.backends.tracing import trace_layers
from testbed.workload.layers import get_layers
from testbed.workload.layout import list_shapes

MLP = [Layer(64 / 74, 4 * 65 * 64, 4 * 64), Layer(10 / 74, 4 * 65 * 10, 4 * 10)]


class Residual(nn.Module):
    def __init__(self):
        super().__init__()
        self.first, self.second = nn.Linear(8, 8, bias=False), nn.Linear(8, 8, bias=False)

    def forward(self, x):
        y = self.second(self.first(x).relu_())
        y += x
        return y


def trace(module):
    batch = torch.ones(3, 8)
    return trace_layers(module, lambda: module(batch), 3)


def test_residual_block_is_not_cut_and_pooling_precedes_the_cut():
    frozen = nn.Linear(8, 8).requires_grad_(False)
    layers = trace(nn.Sequential(frozen, Residual(), nn.MaxPool1d(2), nn.Linear(4, 16, bias=False)))
    assert layers == [Layer(1 / 4, 0, 32), Layer(1 / 2, 4 * 128, 16), Layer(1 / 4, 4 * 64, 64)]


def test_input_that_later_layers_read_is_sent_too():
    assert [layer.activation_bytes for layer in trace(Residual())] == [64, 32]


def test_input_has_no_gradient():
    assert trace(Residual())[0].gradient_bytes == 32


@pytest.mark.parametrize(
    ("select", "elements"),
    [
        (lambda x: x[:, -4:], 4),
        (lambda x: x[:, ::8], 4),
        (lambda x: x[:, :1].expand(-1, 4), 1),
        (lambda x: torch.cat([x[:, 0:2], x[:, 1:3]], 1), 3),
    ],
)
def test_view_counts_only_the_elements_that_are_read(select, elements):
    module = nn.ModuleList([nn.Linear(8, 32), nn.Linear(4, 2)])
    batch = torch.ones(3, 8)
    layers = trace_layers(module, lambda: module[1](select(module[0](batch))), 3)
    assert layers[0].activation_bytes == 4 * elements


def test_model_with_one_product_has_no_cut():
    assert trace(nn.Sequential(nn.LayerNorm(8), nn.Linear(8, 2))) == [Layer(1.0, 4 * (16 + 18), 8)]


@pytest.mark.slow
def test_custom_model_equals_the_built_in_one(tmp_path):
    source = "nn.Sequential(nn.Flatten(), nn.Linear(64, 64), nn.ReLU(), nn.Linear(64, 10))"
    (tmp_path / "net.py").write_text(f"from torch import nn\n\ndef build(data):\n    return {source}\n")
    for model in ("mlp", f"{tmp_path}/net.py:build"):
        assert list(get_layers(Workload("digits", model, 16, 0.1))) == MLP


def test_named_payload_replaces_the_layers():
    """LeNet-5 on MNIST: two convolutions, which are followed by pooling, and three linear layers."""
    layers = get_layers(Workload("digits", "softmax", 16, 0.1, payload=246_824, payload_shapes=list_shapes("lenet")))
    assert [layer.activation_bytes / 4 for layer in layers] == [6 * 14 * 14, 16 * 5 * 5, 120, 84, 10]
    assert [layer.parameter_bytes / 4 for layer in layers] == [6 * 26, 16 * 151, 120 * 401, 84 * 121, 10 * 85]
    products = [6 * 25 * 28 * 28, 16 * 150 * 10 * 10, 120 * 400, 84 * 120, 10 * 84]
    assert [layer.compute for layer in layers] == pytest.approx([count / sum(products) for count in products])


@pytest.mark.parametrize(
    ("workload", "algorithm", "message"),
    [
        ("model: softmax", "splitfed", "the model has no usable cuts"),
        ("model: mlp", "splitfed: {cut: 2}", "use at most 1"),
        ("model: mlp", "pipeline: {stages: 4}", "can be cut into at most 2 stages"),
        ("model: mlp", "pipeline: {stages: 3}", "4 workers cannot form pipelines of 3 stages"),
        ("model: mlp", "pipeline: {layers: 4}", "set both or neither"),
        ("model: mlp", "pipeline: {replan: 4}", "replan has no effect"),
        ("model: mlp, payload: 1 MB", "pipeline", "a payload in bytes has no layers"),
    ],
)
def test_impossible_cuts_are_rejected(tmp_path, workload, algorithm, message):
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 4, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}\n"
        f"workload: {{data: digits, batch_size: 16, lr: 0.1, {workload}}}\ncompute: {{step: 40 ms}}\n"
        f"horizon: {{time: 10 s, evaluate_every: 1 s, target: 90%}}\nalgorithms:\n  - {algorithm}\n"
    )
    with pytest.raises(SpecError, match=message):
        read_experiment(tmp_path / "x.yaml", None)
