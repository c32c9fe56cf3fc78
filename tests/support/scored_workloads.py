"""Workloads whose training differs from their evaluation. Each `plain_*` function is an author's evaluation loop."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import torch
from torch import nn
from torch.nn import functional
from torch.utils.data import TensorDataset

VOID = 255
MASK = 5


def split(*tensors):
    return TensorDataset(*(item[:80] for item in tensors)), TensorDataset(*(item[80:] for item in tensors))


def points():
    inputs = torch.randn(140, 4, generator=torch.Generator().manual_seed(0))
    return split(inputs, inputs[:, :3].argmax(1))


def unlabelled():
    train, test = points()
    test.tensors[1].fill_(-100)
    return train, test


def pixels():
    inputs = torch.randn(140, 4, 5, 5, generator=torch.Generator().manual_seed(0))
    return split(inputs, inputs[:, :3].argmax(1).masked_fill(inputs[:, 3] > 1, VOID))


def tokens():
    steps = 1 + (torch.rand(140, 12, generator=torch.Generator().manual_seed(0)) < 0.2)
    return split(steps.cumsum(1) % 5, steps.cumsum(1) % 5)


def mlp():
    return nn.Sequential(nn.Linear(4, 8), nn.Tanh(), nn.Linear(8, 3))


def segmenter():
    return nn.Conv2d(4, 3, 1)


def table():
    return nn.Embedding(6, 6)


def square():
    return nn.Linear(4, 4)


def hooked_spectral():
    return nn.utils.spectral_norm(nn.Linear(4, 3))


def parametrised_spectral():
    return nn.utils.parametrizations.spectral_norm(nn.Linear(4, 3))


class WithLoss(nn.Linear):
    def forward(self, inputs, targets=None):
        logits = super().forward(inputs)
        return logits if targets is None else (logits, functional.cross_entropy(logits, targets))


def compiled():
    return torch.compile(WithLoss(4, 3), backend="aot_eager")


def own_loss(model, batch):
    logits, loss = model(*batch)
    return loss, logits, batch[1]


def hard_pixels(logits, labels):
    labels[logits.softmax(1).amax(1) > 0.7] = VOID
    return functional.cross_entropy(logits, labels, ignore_index=VOID)


def hard_pixels_in_numpy(logits, labels):
    kept = np.where(logits.detach().softmax(1).numpy().max(1) > 0.97, VOID, labels.numpy())
    return functional.cross_entropy(logits, torch.from_numpy(kept), ignore_index=VOID)


def largest_losses(logits, labels):
    losses = functional.cross_entropy(logits, labels, ignore_index=VOID, reduction="none").flatten()
    return losses.topk(len(losses) // 2).values.mean()


def smallest_losses(logits, labels):
    kept = functional.cross_entropy(logits, labels, reduction="none").argsort()[: 1 + len(labels) // 2]
    return functional.cross_entropy(logits[kept], labels[kept])


def confident_if_any(logits, labels):
    kept = logits.softmax(1).amax(1) > 0.8
    if kept.any():
        return functional.cross_entropy(logits[kept], labels[kept])
    return functional.cross_entropy(logits, labels)


def shifted_by_hand(logits, labels):
    return -logits[:, :-1].log_softmax(-1).gather(-1, labels[:, 1:, None]).sum(1).mean() / 4


def shifted(logits, labels, smoothing: float = 0.0):
    return functional.cross_entropy(logits[:, :-1].mT, labels[:, 1:], label_smoothing=smoothing)


def shifted_twice(logits, labels):
    return (shifted(logits, labels) + shifted(logits, labels, 0.1)) / 2


def shifted_in_thread(logits, labels):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(shifted, logits, labels).result(60)


def weighted_positions(logits, labels):
    return functional.cross_entropy(logits.mT, labels, reduction="none")[:, 4:].mean()


def choose_masked(tokens):
    return tokens.cumsum(1) % 3 == 0


def masked_language_model(model, batch):
    is_masked = choose_masked(batch[0])
    logits = model(batch[0].masked_fill(is_masked, MASK))
    return functional.cross_entropy(logits[is_masked], batch[1][is_masked]), logits, batch[1]


def denoiser(model, batch):
    restored = model(batch[0] + torch.sin(100 * batch[0]))
    return functional.mse_loss(restored, batch[0]), restored, batch[0]


def mixup(model, batch):
    inputs, labels = batch
    order = torch.randperm(len(labels))
    logits = model(0.6 * inputs + 0.4 * inputs[order])
    loss = 0.6 * functional.cross_entropy(logits, labels) + 0.4 * functional.cross_entropy(logits, labels[order])
    return loss, logits, labels


def plain_classes(net, inputs, labels):
    return (net(inputs).argmax(1) == labels)[labels != VOID]


def plain_next_tokens(net, inputs, labels):
    return net(inputs)[:, :-1].argmax(2) == labels[:, 1:]


def plain_masked_tokens(net, inputs, labels):
    is_masked = choose_masked(inputs)
    return (net(inputs.masked_fill(is_masked, MASK)).argmax(2) == labels)[is_masked]
