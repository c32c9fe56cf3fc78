"""Lightning's DDP strategy with one process per node."""

from typing import Any

import lightning
import torch
from meter import STEPS, Meter
from mlp import build_model


class Model(lightning.LightningModule):
    def __init__(self) -> None:
        super().__init__()
        self.layers, self.meter = build_model(), Meter()

    def training_step(self, batch: torch.Tensor) -> Any:
        return self.layers(batch).square().mean()

    def on_train_batch_end(self, *args: Any) -> None:
        self.meter.step()

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.SGD(self.parameters(), lr=0.01)


trainer = lightning.Trainer(strategy="ddp", num_nodes=2, max_steps=STEPS, logger=False, enable_checkpointing=False)
trainer.fit(Model(), torch.utils.data.DataLoader(torch.randn(1024, 256), 32))
