"""The character-level LSTM from the FedAvg paper."""

import torch
from torch import nn

from testbed.workload.datasets.base import DatasetInfo


class CharLSTM(nn.Module):
    """Stacked LSTM for next-character prediction."""

    def __init__(self, vocab_size: int) -> None:
        super().__init__()
        self.embedding = nn.Embedding(vocab_size, 8)
        self.lstm = nn.LSTM(8, 256, num_layers=2, batch_first=True)
        self.head = nn.Linear(256, vocab_size)

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        """Map token IDs (batch, seq_len) to logits (batch, seq_len, vocab_size)."""
        hidden, _ = self.lstm(self.embedding(tokens))
        logits: torch.Tensor = self.head(hidden)
        return logits


def lstm(data: DatasetInfo) -> nn.Module:
    """Build a two-layer LSTM with 256 hidden units and 8-dimensional embeddings.

    From McMahan et al.: Communication-Efficient Learning of Deep Networks from Decentralized Data, 2017. The model has
    265 * vocab_size + 798,720 parameters, or 822,570 for 90 characters. The paper's count of 866,578 is consistent with
    258 characters, peephole connections and one bias per gate instead of PyTorch's two.
    """
    return CharLSTM(data.num_classes)
