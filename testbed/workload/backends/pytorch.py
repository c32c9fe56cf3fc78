"""Any torch module as a model on one flat vector.

The vector holds the parameters, but not the running statistics of BatchNorm: these would not fit an averaged model, and
have no gradient. They are recomputed from training samples for every model that is evaluated, as is done for averaged
weights (Izmailov et al. 2018, arXiv:1803.05407) and recommended in general (Wu, Johnson 2021, arXiv:2105.07576).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np
import torch
from torch import nn

from testbed.api import Vector
from testbed.workload.backends.malloc_tuning import keep_freed_memory
from testbed.workload.datasets.base import Array, Kind, Source
from testbed.workload.models.registry import build

TEXTS = 64
"""that are evaluated at once: as much as stays in a processor's cache."""


class TorchNet:
    """`testbed.workload.backends.base.Net` on a torch device.

    Parameters and gradients of the module are views of two flat tensors, so it takes a single copy to pass a vector in
    or out.
    """

    def __init__(self, model: str, data: Source, seed: int, device: str = "cpu") -> None:
        keep_freed_memory()
        self._source, self._device = data, device
        torch.manual_seed(seed)
        self._net = build(model, data).to(device)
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

    def _losses(self, scores: torch.Tensor, labels: Array) -> torch.Tensor:
        """The loss of each sample: cross entropy, for text the mean over its characters; half the squared error for
        regression.
        """
        if not self._source.classes:
            return (scores.squeeze(1) - torch.from_numpy(labels.astype(np.float32)).to(self._device)).square() / 2
        targets = torch.from_numpy(labels.astype(np.int64)).to(self._device)
        if self._source.kind is Kind.TEXT:
            each = nn.functional.cross_entropy(scores.flatten(0, 1), targets.flatten(), reduction="none")
            return each.view_as(targets).mean(1)
        return nn.functional.cross_entropy(scores, targets, reduction="none")

    def _passed(self, inputs: Array) -> torch.Tensor:
        scores: torch.Tensor = self._net(torch.from_numpy(inputs).to(self._device))
        return scores

    def gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        self._flat.copy_(torch.from_numpy(model))
        self._grad.zero_()
        loss = self._losses(self._passed(inputs), labels).mean()
        loss.backward()  # type: ignore[no-untyped-call]
        return self._grad.cpu().numpy(), float(loss.detach())

    @torch.no_grad()
    def scores(
        self, model: Vector, inputs: Array, labels: Array, statistics: Sequence[torch.Tensor] = ()
    ) -> tuple[Array, Array]:
        self._flat.copy_(torch.from_numpy(model))
        for buffer, value in zip(self._statistics(), statistics, strict=True):
            buffer.copy_(value)
        self._net.eval()
        size = TEXTS if self._source.kind is Kind.TEXT else max(1, len(labels))
        parts = [
            self._scored(inputs[first : first + size], labels[first : first + size])
            for first in range(0, max(1, len(labels)), size)
        ]
        self._net.train()
        losses, hits = zip(*parts, strict=True)
        return np.concatenate(losses), np.concatenate(hits)

    def _scored(self, inputs: Array, labels: Array) -> tuple[Array, Array]:
        scores = self._passed(inputs)
        losses: Array = self._losses(scores, labels).cpu().numpy()
        return losses, (scores.argmax(-1).cpu().numpy() == labels).reshape(len(labels), -1).mean(axis=1)

    @torch.no_grad()
    def recalibrate(self, model: Vector, batches: Iterable[Array]) -> list[torch.Tensor]:
        if not self._norms:
            return []
        self._flat.copy_(torch.from_numpy(model))
        for norm in self._norms:
            norm.reset_running_stats()
            norm.momentum = None  # the plain mean over all batches
        for batch in batches:
            self._passed(batch)
        return [buffer.clone() for buffer in self._statistics()]

    def _statistics(self) -> list[torch.Tensor]:
        return [buffer for norm in self._norms for buffer in norm.buffers() if buffer.is_floating_point()]
