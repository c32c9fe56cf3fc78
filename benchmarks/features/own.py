"""A folder of images and its model, as a user would write them."""

from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch import nn


class Folder(torch.utils.data.Dataset[tuple[torch.Tensor, int]]):
    """Images whose names begin with their class."""

    def __init__(self, split: str) -> None:
        self.files = sorted((Path(__file__).parent / split).iterdir())

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, index: int) -> tuple[torch.Tensor, int]:
        pixels = np.array(Image.open(self.files[index]))
        return torch.from_numpy(pixels).permute(2, 0, 1) / 255 - 0.4, int(self.files[index].name[0])


def load() -> dict[str, Folder]:
    """Return both splits."""
    return {"train": Folder("train"), "test": Folder("test")}


def net() -> nn.Module:
    """Return a model whose steps cost less than decoding their images."""
    return nn.Sequential(nn.Flatten(), nn.Linear(3072, 16), nn.ReLU(), nn.Linear(16, 3))
