"""A small causal transformer for text."""

from __future__ import annotations

import torch
from torch import nn

from testbed.workload.datasets.base import Source
from testbed.workload.models.blas_ops import Linear, causal_attention, linear


class Block(nn.Module):
    """Causal self-attention, then a feed-forward layer; both with layer norm in front and a residual connection."""

    def __init__(self, width: int, heads: int) -> None:
        super().__init__()
        self.heads = heads
        self.before_attention, self.before_layer = nn.LayerNorm(width), nn.LayerNorm(width)
        self.asked = Linear(width, 3 * width)
        """Query, key and value."""
        self.attended = Linear(width, width)
        self.layer = nn.Sequential(Linear(width, 4 * width), nn.GELU(), Linear(4 * width, width))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Map (samples, length, width) to the same shape."""
        x = x + self.attended(causal_attention(self.asked(self.before_attention(x)), self.heads))
        return x + self.layer(self.before_layer(x))  # type: ignore[no-any-return]


class Transformer(nn.Module):
    """Transformer that scores the character after each position."""

    def __init__(self, characters: int, length: int, width: int = 128, heads: int = 4, blocks: int = 4) -> None:
        super().__init__()
        self.embedding = nn.Embedding(characters, width)
        self.position = nn.Parameter(torch.empty(length, width))
        self.blocks = nn.Sequential(*(Block(width, heads) for _ in range(blocks)))
        self.last = nn.LayerNorm(width)
        for parameter in self.parameters():
            if parameter.dim() == 2:
                nn.init.normal_(parameter, std=0.02)
        for module in self.modules():
            if isinstance(module, nn.Linear):
                nn.init.zeros_(module.bias)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        """(samples, length) of character numbers to (samples, length, characters)."""
        x = self.embedding(text) + self.position[: text.shape[1]]
        return linear(self.last(self.blocks(x)), self.embedding.weight)


def transformer(data: Source) -> nn.Module:
    """A small GPT: four blocks of four heads, 128 wide; 0.8 million parameters.

    Radford et al.: Language Models are Unsupervised Multitask Learners, 2019, whose weights are initialised with a
    standard deviation of 0.02 and whose embedding is tied to the output layer. There is no dropout.
    """
    return Transformer(data.classes, data.shape[0])
