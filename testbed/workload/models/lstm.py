"""The language model of the first paper on federated averaging."""

from __future__ import annotations

import torch
from torch import nn

from testbed.workload.datasets.base import Source


class Lstm(nn.Module):
    """Stacked LSTM that scores the next character."""

    def __init__(self, characters: int) -> None:
        super().__init__()
        self.embedding = nn.Embedding(characters, 8)
        self.memory = nn.LSTM(8, 256, num_layers=2, batch_first=True)
        self.scores = nn.Linear(256, characters)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        """(samples, length) of character numbers to (samples, length, characters)."""
        remembered, _ = self.memory(self.embedding(text))
        scores: torch.Tensor = self.scores(remembered)
        return scores


def lstm(data: Source) -> nn.Module:
    """Two layers of 256 over embeddings of 8; McMahan et al.: Communication-Efficient Learning of Deep Networks from
    Decentralized Data, 2017.

    It has 265 parameters for each character and 798,720 more, so 822,570 for 90 characters. The paper's 866,578 fit 258
    characters, peephole connections, and one bias where torch has two.
    """
    return Lstm(data.classes)
