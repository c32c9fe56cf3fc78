"""Tests that weight decay skips the parameters that a forward pass does not use, as in PyTorch."""

from functools import partial
from pathlib import Path

import numpy as np
import pytest
import torch

from testbed.api import Node
from testbed.engines.sim.trial import trial
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig, Workload
from testbed.usercode.loader import load_function
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.support.quadratic import get_models

pytestmark = pytest.mark.exhaustive

CODE = """
import torch
from torch import nn

class Net(nn.Module):
    "`spare` is never used, `rare` in large batches only, and `body` has a gradient of zero at first."
    def __init__(self):
        super().__init__()
        self.spare, self.rare = nn.Parameter(torch.ones(3)), nn.Parameter(torch.ones(10))
        self.body, self.head = nn.Linear(64, 8), nn.Linear(8, 10)
        nn.init.zeros_(self.head.weight)
    def forward(self, x):
        return self.head(self.body(x.flatten(1))) + (self.rare if len(x) > 8 else 0)
"""


@pytest.fixture(scope="module")
def model(tmp_path_factory: pytest.TempPathFactory) -> str:
    (file := Path(tmp_path_factory.mktemp("unused"), "net.py")).write_text(CODE)
    return f"{file}:Net"


@pytest.mark.parametrize("name", ["sgd", "adam", "adamw"])
def test_steps_match_pytorch(model: str, name: str) -> None:
    workload = Workload("digits", model, 8, 0.01, 0.9 if name == "sgd" else 0.0, 0.5, optimiser=name)
    objective, net = Objective(workload, 1, 1), load_function(model)()
    torch.nn.utils.vector_to_parameters(torch.tensor(objective.initial), net.parameters())
    kind = {"sgd": torch.optim.SGD, "adam": torch.optim.Adam, "adamw": torch.optim.AdamW}[name]
    reference = kind(net.parameters(), lr=0.01, weight_decay=0.5, **{"momentum": 0.9} if name == "sgd" else {})
    vector, optimiser = objective.initial.copy(), Optimiser(workload, tensors=objective.tensors)
    for size in (16, 16, 8, 8):
        indices = np.arange(size)
        optimiser.step(vector, objective.compute_gradient(vector, indices, raw=True)[0], 0.01, raw=True)
        inputs, labels = map(torch.tensor, objective.reader.read_train(indices))
        reference.zero_grad()
        torch.nn.functional.cross_entropy(net(inputs), labels.long()).backward()
        reference.step()
    np.testing.assert_allclose(vector, torch.nn.utils.parameters_to_vector(net.parameters()).detach(), atol=2e-5)


@pytest.mark.parametrize("optimiser", ["sgd", "adamw"])
@pytest.mark.parametrize(
    "name", ["fedavg", "ssgd", "allreduce", "adpsgd", "scaffold", "demo", "dse_sgd", "rmfl", "dgc"]
)
def test_algorithms_keep_unused_parameters(model: str, name: str, optimiser: str) -> None:
    workload = Workload("digits", model, 8, 0.01, weight_decay=0.5, optimiser=optimiser)
    result = trial(find_algorithm(AlgorithmConfig(name, name)), workers=2, horizon=1.5, workload=workload)
    last = result.snapshots[-1]
    assert last.version > 0
    np.testing.assert_allclose(last.model[:3], 1, rtol=1e-5)


def test_dgc_decays_a_tensor_that_one_worker_uses_and_none_sends(model: str) -> None:
    """Only w2 uses `rare`. One entry is sent per step, so most of its entries only decay."""
    cls = find_algorithm(AlgorithmConfig("dgc", "dgc"))

    class Uneven(cls):  # type: ignore[misc, valid-type]
        async def worker(self, node: Node) -> None:
            node.gradient, node.rank = partial(node.gradient, batch=8 + 8 * node.rank), 0
            await super().worker(node)

    workload = Workload("digits", model, 8, 0.01, weight_decay=0.5, optimiser="adamw")
    result = trial(Uneven, cls.Hyper(share=1e-9), workers=2, horizon=0.3, workload=workload)
    for name in ("w1", "w2"):
        version, last = max(get_models(result, name).items())
        assert version and list(last[:3]) == [1, 1, 1]
        assert np.median(last[3:13]) == pytest.approx((1 - 0.01 * 0.5) ** version)
