"""The short test refuses a loop that ignores a training key or underpays for its passes, and no other."""

import re

import pytest

from testbed.errors import UserError
from testbed.runner.validation.smoke_test import run_smoke_tests
from tests.sim.loops.test_training import read_runs
from tests.support.loop_project import EXAMPLES

SOURCE = """
from itertools import count
import torch
from testbed.api import Algorithm

class Mine(Algorithm):
    uses_torch = True

    async def worker(self, node):
        net = node.build_model()
        optimiser = {optimiser}
        for version in count(1):
            {loop}:
                optimiser.zero_grad()
                {loss}.backward()
                {extra}
                optimiser.step()
            node.snapshot(net, version)
            await node.sleep(0.01)
"""
LOOP = "async for x, y in node.batches(5, cost={cost})"
OWN_SGD = "torch.optim.SGD(net.parameters(), node.lr)"
OWN_LOSS = "torch.nn.functional.cross_entropy(net(x), y)"
SECOND_GRADIENT = "torch.autograd.grad(node.loss(net, (x, y)), list(net.parameters()))"
DEFAULTS = {"optimiser": "node.build_optimiser(net)", "loss": "node.loss(net, (x, y))", "cost": 1, "extra": "pass"}
ACCEPTED = {
    "keys": ({}, {"sgd_momentum": 0.9, "clip": 1, "weight_decay": 0.1, "lr_cosine": 1000}),
    "own": ({"optimiser": OWN_SGD, "loss": OWN_LOSS}, {}),
    "scheduled": ({"optimiser": OWN_SGD, "extra": "optimiser.param_groups[0]['lr'] = node.lr"}, {"lr_cosine": 1000}),
    "scaled": ({"extra": "optimiser.param_groups[0]['lr'] = 2 * node.lr"}, {"lr_cosine": 1000}),
    "paid": ({"extra": SECOND_GRADIENT, "cost": 1.6}, {}),
    "products": ({"extra": "torch.ones(200, 200) @ torch.ones(200, 200)"}, {"optimizer": "adamw", "lr": 0.01}),
}
REFUSED = {
    "momentum": (
        {"optimiser": OWN_SGD},
        {"sgd_momentum": 0.9, "clip": 1},
        'ignores momentum and clip; use node.build_optimiser.* "sgd_momentum: 0, clip: null"',
    ),
    "adam": ({"optimiser": OWN_SGD}, {"optimizer": "adam", "lr": 0.01}, "ignores optimizer"),
    "rate": ({"optimiser": "torch.optim.SGD(net.parameters(), 0.1)"}, {}, "never reads node.lr"),
    "schedule": ({"optimiser": OWN_SGD}, {"lr_cosine": 1000}, "ignores lr_cosine"),
    "replaced": ({"extra": "optimiser.param_groups[0]['lr'] = 0.5"}, {"lr_cosine": 1000}, "ignores lr_cosine"),
    "unused": ({"optimiser": f"(node.build_optimiser(net), {OWN_SGD})[1]"}, {"clip": 1}, "ignores clip"),
    "loader": ({"loop": "for x, y in [(torch.ones(4, 6), torch.arange(4))]"}, {}, "in no virtual time"),
    "unpaid": ({"extra": SECOND_GRADIENT, "cost": 1.4}, {}, r"py:13: .* write node.batches\(..., cost=2.00\)"),
    # The forward pass has 6 * 16 + 16 * 4 products per sample, and the backward pass 6 * 16 + 2 * 16 * 4.
    "inference": ({"extra": "with torch.inference_mode(): net(x)"}, {}, r"cost=1.42\)"),
    "shapes": ({"loss": OWN_LOSS.replace("y)", "y[:3])")}, {}, "py:15.*batch_size"),
}


def write_entries(directory, cases):
    for name, (parts, *_) in cases.items():
        (directory / f"{name}.py").write_text(
            SOURCE.replace("{loop}", parts.get("loop", LOOP)).format(**DEFAULTS | parts)
        )
    return [{"use": str(directory / f"{name}.py"), **keys} for name, (_, keys, *_) in cases.items()]


@pytest.mark.slow
def test_only_unequal_terms_are_refused(tmp_path):
    entries = [*write_entries(tmp_path, ACCEPTED | REFUSED), str(EXAMPLES / "moon.py")]
    with pytest.raises(UserError) as caught:
        run_smoke_tests(read_runs(tmp_path, entries), brief=True)
    named = re.findall(r"^(?:\S*/)?(\w+)(?:\.py:\d+)?: (.*)", str(caught.value), re.MULTILINE)
    assert {name for name, _ in named} & {*ACCEPTED, *REFUSED, "moon"} == set(REFUSED), caught.value
    for name, (*_, pattern) in REFUSED.items():
        assert re.search(f"{name}.*{pattern}", str(caught.value)), name


@pytest.mark.slow
def test_own_loss_is_refused_beside_the_key(tmp_path):
    entries = write_entries(tmp_path, {"own": ({"loss": OWN_LOSS}, {}), "shared": ({}, {})})
    with pytest.raises(UserError, match=r"^own: the loop has its own loss, so it ignores loss; [^\n]*$"):
        run_smoke_tests(read_runs(tmp_path, entries, {"loss": "smooth"}), brief=True)


@pytest.mark.slow
def test_vector_algorithm_gets_the_real_optimiser(tmp_path):
    (tmp_path / "reader.py").write_text("""
from testbed.api import Algorithm

class Reader(Algorithm):
    async def worker(self, node):
        model, optimiser = node.initial_model(), node.optimiser()
        optimiser.step(model, (await node.gradient(model)).vector, node.lr)
        raise ValueError(f"{len(optimiser.get_state()[0]) // len(model)} moments")
""")
    workload = {"optimizer": "adamw", "optimizer_options": {"eps": 1e-6}, "model": "wide"}
    with pytest.raises(UserError, match="2 moments"):
        run_smoke_tests(read_runs(tmp_path, [str(tmp_path / "reader.py")], workload))
