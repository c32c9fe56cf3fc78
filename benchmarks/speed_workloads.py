"""Custom models and random datasets for `speed.py`. The test sets are tiny, so that evaluation costs nothing."""

import numpy as np
import torch
from torch import nn


def _split(inputs: np.ndarray, labels: np.ndarray) -> dict[str, np.ndarray]:
    return {"train_inputs": inputs, "train_labels": labels, "test_inputs": inputs[:8] // 2, "test_labels": labels[:8]}


def images() -> dict[str, np.ndarray]:
    """Return data with the shape of Fashion-MNIST."""
    rng = np.random.default_rng(1)
    return _split(rng.integers(256, size=(8192, 1, 28, 28), dtype=np.uint8), rng.integers(10, size=8192))


def text() -> dict[str, np.ndarray]:
    """Return sequences of 32 tokens, each labelled with its successor."""
    tokens = np.random.default_rng(1).integers(65, size=(8192, 33))
    return _split(tokens[:, :-1], tokens[:, 1:])


def mlp() -> nn.Module:
    """Build an MLP with two hidden layers of 512 units."""
    layers = nn.Linear(784, 512), nn.ReLU(), nn.Linear(512, 512), nn.ReLU(), nn.Linear(512, 10)
    return nn.Sequential(nn.Flatten(), *layers)


def cnn() -> nn.Module:
    """Build a CNN with two convolutions."""
    net = nn.Sequential()
    for inputs, outputs in ((1, 16), (16, 32)):
        net.extend([nn.Conv2d(inputs, outputs, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2)])
    return net.extend([nn.Flatten(), nn.Linear(32 * 7 * 7, 128), nn.ReLU(), nn.Linear(128, 10)])


class Residual(nn.Sequential):
    """Basic block of a ResNet."""

    def __init__(self, width: int) -> None:
        first, second = (nn.Conv2d(width, width, 3, padding=1, bias=False) for _ in range(2))
        super().__init__(first, nn.BatchNorm2d(width), nn.ReLU(), second, nn.BatchNorm2d(width))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Add the block's output to its input."""
        return (x + super().forward(x)).relu()


def resnet() -> nn.Module:
    """Build a ResNet with three blocks and batch normalisation."""
    blocks = (Residual(32) for _ in range(3))
    return nn.Sequential(nn.Conv2d(1, 32, 3, 2, 1), *blocks, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(32, 10))


class Transformer(nn.Module):
    """Vision transformer with 49 patches, built from `nn.TransformerEncoder`."""

    def __init__(self) -> None:
        super().__init__()
        self.patches, self.head = nn.Conv2d(1, 128, 4, stride=4), nn.Linear(128, 10)
        self.encoder = nn.TransformerEncoder(nn.TransformerEncoderLayer(128, 4, 512, 0.0, batch_first=True), 2)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Classify images by the mean of their encoded patches."""
        return self.head(self.encoder(self.patches(x).flatten(2).mT).mean(1))
