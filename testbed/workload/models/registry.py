"""Registry of built-in and custom models. PyTorch is imported only when a model is built."""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.base import Kind, Source

if TYPE_CHECKING:
    from torch import nn


@dataclass(frozen=True)
class Model:
    """Factory and dataset requirements of a built-in model."""

    function: str
    """`module:function` in `testbed.workload.models` that maps a `DatasetInfo` to a `torch.nn.Module`."""
    takes: tuple[Kind, ...]
    about: str
    usual: str
    """Dataset used to size the model when none is specified."""
    min_side: int = 1
    """Minimum image height and width, in pixels."""
    regression: bool = False
    """Whether the model supports regression."""
    batch_norm: bool = False
    """Whether the model uses batch normalisation."""

    def misfit(self, data: str, info: Source) -> str:
        """Return an error message if the dataset is unsupported, otherwise an empty string."""
        if info.kind not in self.takes:
            return f"expects {' or '.join(self.takes)}, but {data} contains {info.kind}"
        if not info.classes and not self.regression:
            return f"is a classifier, but {data} has no classes"
        if info.kind is Kind.IMAGE and min(info.shape[1:]) < self.min_side:
            height, width = info.shape[1:]
            return f"needs images of at least {self.min_side} x {self.min_side}, but {data} has {height} x {width}"
        return ""


_IMAGES, _DENSE, _TEXT = (Kind.IMAGE,), (Kind.IMAGE, Kind.TABLE), (Kind.TEXT,)

MODELS: dict[str, Model] = {
    "softmax": Model("mlp:softmax", _DENSE, "one linear layer", "mnist", regression=True),
    "mlp": Model("mlp:mlp", _DENSE, "one hidden layer of 64 units", "mnist", regression=True),
    "lenet": Model("lenet:lenet", _IMAGES, "LeNet-5, LeCun et al. 1998", "mnist", min_side=8),
    "cnn": Model("cnn:cnn", _IMAGES, "FedAvg CNN, McMahan et al. 2017", "mnist", min_side=4),
    "resnet20": Model("resnet:resnet20", _IMAGES, "He et al. 2016, group norm", "cifar10", min_side=8),
    "resnet20-bn": Model(
        "resnet:resnet20_bn", _IMAGES, "He et al. 2016, batch norm", "cifar10", min_side=8, batch_norm=True
    ),
    "resnet18": Model("resnet:resnet18", _IMAGES, "He et al. 2016, group norm", "cifar10", min_side=8),
    "resnet18-bn": Model(
        "resnet:resnet18_bn", _IMAGES, "He et al. 2016, batch norm", "cifar10", min_side=8, batch_norm=True
    ),
    "mobilenet": Model("mobilenet:mobilenet", _IMAGES, "Howard et al. 2017, width 0.5", "cifar10", min_side=16),
    "lstm": Model("lstm:lstm", _TEXT, "FedAvg LSTM, McMahan et al. 2017", "shakespeare"),
    "transformer": Model("transformer:transformer", _TEXT, "a small GPT-2, Radford et al. 2019", "shakespeare"),
}


def build(name: str, data: Source) -> nn.Module:
    """Build a built-in or custom model for a dataset, initialised from PyTorch's global RNG.

    Raises:
        UserCodeError: If a custom factory fails or does not return a module.
    """
    if is_user_code(name):
        from testbed.workload.models.custom import built

        return built(name, data)
    module, _, function = MODELS[name].function.partition(":")
    model = getattr(importlib.import_module(f"testbed.workload.models.{module}"), function)(data)
    return cast("nn.Module", model)
