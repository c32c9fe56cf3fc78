"""A small causal transformer for text."""

import torch
from torch import nn
from torch.nn import Linear
from torch.nn.functional import linear, scaled_dot_product_attention

from testbed.workload.datasets.base import DatasetInfo


def causal_attention(qkv: torch.Tensor, num_heads: int) -> torch.Tensor:
    """Compute softmax(Q K' / sqrt(head_dim)) V for each head, with a causal mask.

    `qkv` has shape (batch, seq_len, 3 * embed_dim) and packs the queries, keys and values of all heads.
    """
    query, key, value = qkv.view(*qkv.shape[:2], 3, num_heads, -1).permute(2, 0, 3, 1, 4)
    return scaled_dot_product_attention(query, key, value, is_causal=True).transpose(1, 2).flatten(2)


class Block(nn.Module):
    """Pre-norm transformer block: causal self-attention and a feed-forward network, with residual connections."""

    def __init__(self, dim: int, num_heads: int) -> None:
        super().__init__()
        self.num_heads = num_heads
        self.norm1, self.norm2 = nn.LayerNorm(dim), nn.LayerNorm(dim)
        self.qkv = Linear(dim, 3 * dim)
        """Packed query, key and value projection."""
        self.proj = Linear(dim, dim)
        self.mlp = nn.Sequential(Linear(dim, 4 * dim), nn.GELU(), Linear(4 * dim, dim))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Apply the block to a tensor of shape (batch, seq_len, dim)."""
        x = x + self.proj(causal_attention(self.qkv(self.norm1(x)), self.num_heads))
        return x + self.mlp(self.norm2(x))  # type: ignore[no-any-return]


class Transformer(nn.Module):
    """Decoder-only transformer for next-character prediction."""

    def __init__(self, vocab_size: int, seq_len: int, dim: int = 128, num_heads: int = 4, depth: int = 4) -> None:
        super().__init__()
        self.embedding = nn.Embedding(vocab_size, dim)
        self.position = nn.Parameter(torch.empty(seq_len, dim))
        self.blocks = nn.Sequential(*(Block(dim, num_heads) for _ in range(depth)))
        self.norm = nn.LayerNorm(dim)
        for parameter in self.parameters():
            if parameter.dim() == 2:
                nn.init.normal_(parameter, std=0.02)
        for module in self.modules():
            if isinstance(module, nn.Linear):
                nn.init.zeros_(module.bias)

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        """Map token IDs (batch, seq_len) to logits (batch, seq_len, vocab_size)."""
        x = self.embedding(tokens) + self.position[: tokens.shape[1]]
        return linear(self.norm(self.blocks(x)), self.embedding.weight)


def transformer(data: DatasetInfo) -> nn.Module:
    """Build a small GPT with 4 layers, 4 heads and an embedding size of 128 (0.8 million parameters).

    Following Radford et al.: Language Models are Unsupervised Multitask Learners, 2019, weights are initialised with a
    standard deviation of 0.02 and the input and output embeddings are tied. There is no dropout.
    """
    return Transformer(data.num_classes, data.shape[0])
