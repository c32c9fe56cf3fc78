"""Models and generated images for `runtime_estimate.py`."""

import numpy as np
from torch import nn


def _split(inputs, num_test=1000):
    labels = np.arange(len(inputs)) % 10
    train = {"train_inputs": inputs[num_test:], "train_labels": labels[num_test:]}
    return {**train, "test_inputs": inputs[:num_test], "test_labels": labels[:num_test]}


def images():
    return _split(np.random.default_rng(0).integers(256, size=(3000, 3, 32, 32), dtype="uint8"))


def mlp():
    return nn.Sequential(
        nn.Flatten(), nn.Linear(3072, 512), nn.ReLU(), nn.Linear(512, 256), nn.ReLU(), nn.Linear(256, 10)
    )


def _features():
    return nn.Sequential(
        nn.Conv2d(3, 32, 3, padding=1), nn.ReLU(), nn.Conv2d(32, 64, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2),
        nn.Conv2d(64, 64, 3, padding=1), nn.ReLU(), nn.AdaptiveAvgPool2d(1), nn.Flatten(),
    )  # fmt: skip


def cnn():
    return nn.Sequential(_features(), nn.Linear(64, 10))


def frozen():
    return nn.Sequential(_features().requires_grad_(False), nn.Linear(64, 10))


class Rows(nn.Module):
    """Read an image as a sequence of 32 rows."""

    def __init__(self, encoder):
        super().__init__()
        self.encoder, self.head = encoder, nn.Linear(96, 10)

    def forward(self, x):
        x = self.encoder(x.transpose(1, 2).flatten(2))
        return self.head((x[0] if isinstance(x, tuple) else x).mean(1))


def lstm():
    return Rows(nn.LSTM(96, 96, 2, batch_first=True))


def transformer():
    return Rows(nn.TransformerEncoder(nn.TransformerEncoderLayer(96, 4, 384, batch_first=True), 2))


def separable():
    layers = [nn.Conv2d(3, 48, 3, padding=1)]
    for stride in (1, 2, 1, 2):
        layers += [nn.Conv2d(48, 48, 5, stride, 2, groups=48), nn.Conv2d(48, 48, 1), nn.BatchNorm2d(48), nn.SiLU()]
    return nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(48, 10))


def dilated():
    layers = [nn.Flatten(2), nn.Conv1d(3, 64, 4, 4)]
    for dilation in (1, 2, 4, 8):
        layers += [nn.Conv1d(64, 64, 3, dilation=dilation), nn.GroupNorm(8, 64), nn.GELU(), nn.Dropout(0.1)]
    return nn.Sequential(*layers, nn.AdaptiveMaxPool1d(1), nn.Flatten(), nn.Linear(64, 10))
