"""The tensors for which Muon is meant: the weight matrices other than embeddings and output layers.

They are read from the autograd graph, since neither names nor the order of definition tell which layer comes last.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import torch
from torch import nn

from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.steps.cross_entropy import run_eagerly
from testbed.workload.steps.observation import copy_batch

_PRODUCT = re.compile(r"^(Add|Badd)?(B?mm|mv)|matmul|linear|rnn|lstm", re.IGNORECASE)
"""Names of the nodes that multiply by a matrix."""


def list_hidden_matrices(net: TorchBackend) -> list[str]:
    """Return the names of a backend's hidden matrices. A linear layer that the sample does not use counts as one."""
    with _unfreeze_matrices(net.module), run_eagerly():
        result = net.step.run(*copy_batch(net.sample))
        has_predictions = isinstance(result.predictions, torch.Tensor) and result.predictions.requires_grad
        loss = net.step.compute_loss(result)
        output = result.predictions if has_predictions else loss
        multiplied = {id(matrix) for node in _walk(loss.grad_fn) for matrix in _list_factors(node)}
        last = {id(matrix) for node in _walk(output.grad_fn, stop_at_products=True) for matrix in _list_factors(node)}
    modules = list(net.module.modules())
    multiplied |= {id(module.weight) for module in modules if isinstance(module, nn.Linear)}
    embeddings = {id(module.weight) for module in modules if isinstance(module, (nn.Embedding, nn.EmbeddingBag))}
    hidden = multiplied - last - embeddings
    return [name for name, parameter in net.parameters.items() if id(parameter) in hidden]


@contextmanager
def _unfreeze_matrices(module: nn.Module) -> Iterator[None]:
    """Let frozen matrices appear in the graph, since the output layer may be one."""
    frozen = [p for p in module.parameters() if p.ndim == 2 and p.is_floating_point() and not p.requires_grad]
    for parameter in frozen:
        parameter.requires_grad = True
    try:
        yield
    finally:
        for parameter in frozen:
            parameter.requires_grad = False


def _list_inputs(node: Any) -> list[Any]:
    return [item for item, _ in node.next_functions if item is not None]


def _walk(root: Any, *, stop_at_products: bool = False) -> Iterator[Any]:
    pending = [] if root is None else [root]
    seen = set(pending)
    while pending:
        node = pending.pop()
        yield node
        if not (stop_at_products and _list_factors(node)):
            inputs = set(_list_inputs(node)) - seen
            seen |= inputs
            pending += inputs


def _list_factors(node: Any) -> list[torch.Tensor]:
    """Return the parameters with two dimensions by which a node multiplies, possibly after a transposition."""
    if not _PRODUCT.search(type(node).__name__):
        return []
    factors = []
    for source in _list_inputs(node):
        item = source
        while len(_list_inputs(item)) == 1 and not _PRODUCT.search(type(item).__name__):
            (item,) = _list_inputs(item)
        if hasattr(item, "variable") and item.variable.ndim == 2:
            factors.append(item.variable)
    return factors
