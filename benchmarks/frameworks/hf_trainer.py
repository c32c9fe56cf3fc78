"""The Hugging Face Trainer."""

import tempfile
from typing import Any

import torch
from meter import STEPS, Meter
from mlp import build_model
from transformers import Trainer, TrainerCallback, TrainingArguments


class Model(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.layers = build_model()

    def forward(self, inputs: torch.Tensor, labels: torch.Tensor) -> dict[str, torch.Tensor]:
        return {"loss": torch.nn.functional.mse_loss(self.layers(inputs), labels)}


class Measure(TrainerCallback):
    meter = Meter()

    def on_step_end(self, *args: Any, **kwargs: Any) -> None:
        self.meter.step()


data = [{"inputs": row, "labels": row} for row in torch.randn(256, 256)]
arguments = TrainingArguments(tempfile.mkdtemp(), max_steps=STEPS, report_to="none", save_strategy="no")
Trainer(Model(), arguments, train_dataset=data, callbacks=[Measure()]).train()
