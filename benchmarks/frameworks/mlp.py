"""The model that the PyTorch programs train."""

import torch


def build_model() -> torch.nn.Sequential:
    """Return four linear layers with 263,168 parameters in total."""
    return torch.nn.Sequential(*[torch.nn.Linear(256, 256) for _ in range(4)])


class Model(torch.nn.Sequential):
    """The same model, for frameworks that rebuild it from the name of its class."""

    def __init__(self) -> None:
        super().__init__(*build_model())
