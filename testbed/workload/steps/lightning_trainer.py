"""What a Lightning module finds as `self.trainer`: the progress of all workers, and its optimisers in one form."""

import math
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from types import SimpleNamespace
from typing import Any

import torch
from torch import nn
from torch.optim import Optimizer

from testbed.usercode.errors import UserCodeError, describe_type

DEFAULT_EPOCHS = 1000
"""Length of a run that has no limit on samples. It is Lightning's default, and serves only in trials."""
TRIAL_EPOCH_SIZE = 10_000
"""Steps in an epoch until `set_sizes` is called."""
LENGTH_ATTRIBUTES = ("estimated_stepping_batches", "max_epochs", "max_steps")


class OptimiserError(UserCodeError):
    """Raised when an optimiser or a scheduler fails, or cannot be used."""


@dataclass(frozen=True)
class SchedulerConfig:
    """A scheduler with the keys of Lightning's `lr_scheduler_config`."""

    scheduler: Any
    interval: str
    frequency: int = 1


@dataclass
class Configuration:
    """What `configure_optimizers` returns, in one form."""

    optimisers: list[Optimizer] = field(default_factory=list)
    schedulers: list[SchedulerConfig] = field(default_factory=list)

    def add(self, value: Any, interval: str, frequency: int = 1) -> None:
        """Add the optimisers and schedulers in any form that Lightning accepts."""
        if isinstance(value, Optimizer):
            self.optimisers.append(value)
        elif isinstance(value, (list, tuple)):
            for item in value:
                self.add(item, interval, frequency)
        elif isinstance(value, Mapping):
            for key in ("optimizer", "lr_scheduler", "scheduler"):
                self.add(value.get(key), value.get("interval", interval), value.get("frequency", frequency))
        elif hasattr(value, "optimizer") and hasattr(value, "step"):
            if interval not in ("step", "epoch"):
                raise OptimiserError(f'the interval of a scheduler is "{interval}"; use "step" or "epoch"')
            self.schedulers.append(SchedulerConfig(value, interval, frequency))
        elif value is not None:
            raise OptimiserError(
                f"got {describe_type(value)}; return instances of torch.optim.Optimizer and schedulers"
            )


class _Sink:
    """A logger that accepts everything. It is false, so that code under `if self.logger` is skipped."""

    def __getattr__(self, name: str) -> _Sink:
        if name.startswith("_"):
            raise AttributeError(name)
        return self

    def __call__(self, *args: Any, **kwargs: Any) -> _Sink:
        return self

    def __bool__(self) -> bool:
        return False


class TrainerView:
    """The attributes of Lightning's `Trainer` that have a meaning here. A step is one mini-batch on every worker."""

    is_global_zero = True
    global_rank = local_rank = node_rank = 0
    world_size = num_devices = num_nodes = accumulate_grad_batches = 1
    testing = predicting = sanity_checking = should_stop = False
    progress_bar_callback = None
    loggers = ()

    def __init__(self, module: nn.Module) -> None:
        self._module = module
        self.step_size = 1
        self.epoch_size = TRIAL_EPOCH_SIZE
        self.max_samples: int | None = None
        self.training_samples = 0
        """Samples of all workers before the current training step."""
        self.evaluation_samples = 0
        """The same for the model that is evaluated."""
        self.reads: set[str] = set()
        """Names of the attributes that the module has read, among those on which its training can depend."""
        self.callback_metrics: dict[str, torch.Tensor] = defaultdict(lambda: torch.zeros(()))
        self.logged_metrics = self.progress_bar_metrics = self.callback_metrics

    def set_sizes(self, step_size: int, epoch_size: int, max_samples: int | None = None) -> None:
        """Set the samples in a step of every worker, in an epoch and in the run."""
        self.step_size = step_size
        self.epoch_size = epoch_size
        self.max_samples = max_samples

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"self.trainer.{name} is not available without Lightning's Trainer")

    @property
    def _samples(self) -> int:
        return self.training_samples if self._module.training else self.evaluation_samples

    @property
    def training(self) -> bool:
        return self._module.training

    @property
    def validating(self) -> bool:
        return not self.training

    @property
    def logger(self) -> _Sink:
        return _Sink()

    @property
    def global_step(self) -> int:
        self.reads.add("global_step")
        return self._samples // self.step_size

    @property
    def current_epoch(self) -> int:
        self.reads.add("current_epoch")
        return self._samples // self.epoch_size

    @property
    def batch_idx(self) -> int:
        """The number of steps since the start of the epoch."""
        return self._samples % self.epoch_size // self.step_size

    @property
    def num_training_batches(self) -> int:
        return math.ceil(self.epoch_size / self.step_size)

    @property
    def length(self) -> int:
        """The samples of the whole run."""
        return self.max_samples or DEFAULT_EPOCHS * self.epoch_size

    @property
    def estimated_stepping_batches(self) -> int:
        self.reads.add("estimated_stepping_batches")
        return math.ceil(self.length / self.step_size)

    @property
    def max_steps(self) -> int:
        self.reads.add("max_steps")
        return math.ceil(self.length / self.step_size)

    @property
    def max_epochs(self) -> int:
        self.reads.add("max_epochs")
        return math.ceil(self.length / self.epoch_size)

    @cached_property
    def configuration(self) -> Configuration:
        """Optimisers of the module that do not train it, from which it can log its rate."""
        configuration = Configuration()
        with torch.inference_mode(mode=False):
            configuration.add(self._module.configure_optimizers(), interval="epoch")  # type: ignore[operator]
        return configuration

    @property
    def optimizers(self) -> list[Optimizer]:
        self.reads.add("optimizers")
        return self.configuration.optimisers

    @property
    def strategy(self) -> SimpleNamespace:
        """What `LightningModule.optimizers` reads."""
        return SimpleNamespace(_lightning_optimizers=self.optimizers)

    @property
    def lr_scheduler_configs(self) -> list[Any]:
        self.reads.add("optimizers")
        return self.configuration.schedulers
