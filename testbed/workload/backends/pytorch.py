"""Adapter from a PyTorch module to a flat parameter vector.

The vector excludes BatchNorm running statistics, which have no gradient and would be invalid for an averaged model.
They are recomputed from training samples before each evaluation, as in stochastic weight averaging (Izmailov et al.
2018, arXiv:1803.05407) and as recommended by Wu and Johnson (2021, arXiv:2105.07576).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np
import torch
from torch import nn

from testbed.api import Vector
from testbed.workload.backends.malloc_tuning import tune_malloc
from testbed.workload.datasets.base import Array, DatasetInfo, Modality
from testbed.workload.models.registry import build_model

TEXT_EVAL_BATCH_SIZE = 64
"""Evaluation batch size for text, chosen to fit in the CPU cache."""


class TorchBackend:
    """`ModelBackend` for a PyTorch module.

    Parameters and gradients are views of two flat tensors, so loading or reading a vector takes a single copy.
    """

    def __init__(self, model: str, data: DatasetInfo, seed: int, device: str = "cpu") -> None:
        tune_malloc()
        self._info, self._device = data, device
        torch.manual_seed(seed)
        self._net = build_model(model, data).to(device)
        self._norms = [m for m in self._net.modules() if isinstance(m, nn.modules.batchnorm._BatchNorm)]
        parameters = list(self._net.parameters())
        self._flat = torch.cat([p.detach().reshape(-1) for p in parameters])
        self._grad = torch.zeros_like(self._flat)
        start = 0
        for p in parameters:
            stop = start + p.numel()
            p.data, p.grad = self._flat[start:stop].view_as(p), self._grad[start:stop].view_as(p)
            start = stop
        self.initial: Vector = self._flat.cpu().numpy().copy()

    def _compute_loss(self, logits: torch.Tensor, labels: Array) -> torch.Tensor:
        """Return per-sample losses: cross-entropy (averaged over a sequence) or half the squared error."""
        if not self._info.num_classes:
            return (logits.squeeze(1) - torch.from_numpy(labels.astype(np.float32)).to(self._device)).square() / 2
        targets = torch.from_numpy(labels.astype(np.int64)).to(self._device)
        if self._info.kind is Modality.TEXT:
            losses = nn.functional.cross_entropy(logits.flatten(0, 1), targets.flatten(), reduction="none")
            return losses.view_as(targets).mean(1)
        return nn.functional.cross_entropy(logits, targets, reduction="none")

    def _forward(self, inputs: Array) -> torch.Tensor:
        logits: torch.Tensor = self._net(torch.from_numpy(inputs).to(self._device))
        return logits

    def compute_gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        self._flat.copy_(torch.from_numpy(model))
        self._grad.zero_()
        loss = self._compute_loss(self._forward(inputs), labels).mean()
        loss.backward()  # type: ignore[no-untyped-call]
        return self._grad.cpu().numpy(), float(loss.detach())

    @torch.no_grad()
    def evaluate(
        self, model: Vector, inputs: Array, labels: Array, stats: Sequence[torch.Tensor] = ()
    ) -> tuple[Array, Array]:
        self._flat.copy_(torch.from_numpy(model))
        for buffer, value in zip(self._get_running_stats(), stats, strict=True):
            buffer.copy_(value)
        self._net.eval()
        size = TEXT_EVAL_BATCH_SIZE if self._info.kind is Modality.TEXT else max(1, len(labels))
        starts = range(0, max(1, len(labels)), size)
        results = [self._evaluate_batch(inputs[i : i + size], labels[i : i + size]) for i in starts]
        self._net.train()
        losses, correct = zip(*results, strict=True)
        return np.concatenate(losses), np.concatenate(correct)

    def _evaluate_batch(self, inputs: Array, labels: Array) -> tuple[Array, Array]:
        logits = self._forward(inputs)
        losses: Array = self._compute_loss(logits, labels).cpu().numpy()
        return losses, (logits.argmax(-1).cpu().numpy() == labels).reshape(len(labels), -1).mean(axis=1)

    @torch.no_grad()
    def recalibrate(self, model: Vector, batches: Iterable[Array]) -> list[torch.Tensor]:
        if not self._norms:
            return []
        self._flat.copy_(torch.from_numpy(model))
        for norm in self._norms:
            norm.reset_running_stats()
            norm.momentum = None  # cumulative average
        for batch in batches:
            self._forward(batch)
        return [buffer.clone() for buffer in self._get_running_stats()]

    def _get_running_stats(self) -> list[torch.Tensor]:
        return [buffer for norm in self._norms for buffer in norm.buffers() if buffer.is_floating_point()]
