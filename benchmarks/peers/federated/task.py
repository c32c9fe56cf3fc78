"""A cross-device task: 1,000 clients with 50 random images each, of whom 50 take five steps in a round."""

import torch
from torch import nn

NUM_CLIENTS, NUM_SAMPLED = 1000, 50
CLIENT_SIZE, BATCH_SIZE = 50, 10
LR = 0.1


def load() -> dict[str, torch.Tensor]:
    """Return noisy copies of ten images."""
    generator = torch.Generator().manual_seed(0)
    centres = torch.randn(10, 1, 28, 28, generator=generator)
    size = NUM_CLIENTS * CLIENT_SIZE
    y = torch.randint(10, (size + 1000,), generator=generator)
    x = 0.1 * centres[y] + torch.randn(len(y), 1, 28, 28, generator=generator)
    return {"train_inputs": x[:size], "train_labels": y[:size], "test_inputs": x[size:], "test_labels": y[size:]}


def mlp() -> nn.Module:
    """Return the 2NN of McMahan et al. 2017."""
    hidden = nn.Linear(784, 200), nn.ReLU(), nn.Linear(200, 200), nn.ReLU()
    return nn.Sequential(nn.Flatten(), *hidden, nn.Linear(200, 10))


def cnn() -> nn.Module:
    """Return a LeNet."""
    features = nn.Conv2d(1, 6, 5), nn.ReLU(), nn.MaxPool2d(2), nn.Conv2d(6, 16, 5), nn.ReLU(), nn.MaxPool2d(2)
    return nn.Sequential(*features, nn.Flatten(), nn.Linear(256, 120), nn.ReLU(), nn.Linear(120, 10))


def normalised() -> nn.Module:
    """Return a smaller MLP with batch norm and dropout."""
    hidden = nn.Linear(784, 128), nn.BatchNorm1d(128), nn.GELU(), nn.Dropout(0.2)
    return nn.Sequential(nn.Flatten(), *hidden, nn.Linear(128, 10))
