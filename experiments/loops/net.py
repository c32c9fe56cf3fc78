"""A small network with batch normalisation, for the 8 x 8 digits."""

from torch import nn


def build_model() -> nn.Module:
    """Return a multilayer perceptron."""
    return nn.Sequential(
        nn.Flatten(),
        *(nn.Linear(64, 64, bias=False), nn.BatchNorm1d(64), nn.ReLU()),
        *(nn.Linear(64, 64, bias=False), nn.BatchNorm1d(64), nn.ReLU()),
        nn.Linear(64, 10),
    )
