"""Models by name, and those of the user's own. Torch is imported only when one is built."""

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
    """The function that builds a model, and the data sets that it can be trained on."""

    function: str
    """`module:function` below `testbed.workload.models`; it takes a `Source` and returns a `torch.nn.Module`."""
    takes: tuple[Kind, ...]
    about: str
    usual: str
    """Name of the data set that it is usually trained on."""
    min_side: int = 1
    """smallest height and width of an image, in pixels."""
    regression: bool = False
    """Whether it can predict numbers, not only classes."""
    batch_norm: bool = False
    """Whether it normalises over mini-batches."""

    def misfit(self, data: str, source: Source) -> str:
        """Why it cannot be trained on that data set; empty if it can."""
        if source.kind not in self.takes:
            return f"takes {' and '.join(self.takes)}, and {data} is {source.kind}"
        if not source.classes and not self.regression:
            return f"predicts classes, and {data} has none"
        if source.kind is Kind.IMAGE and min(source.shape[1:]) < self.min_side:
            height, width = source.shape[1:]
            return f"needs images of {self.min_side} x {self.min_side} or more, and {data} has {height} x {width}"
        return ""


_IMAGES, _ANY, _TEXT = (Kind.IMAGE,), (Kind.IMAGE, Kind.TABLE), (Kind.TEXT,)

MODELS: dict[str, Model] = {
    "softmax": Model("mlp:softmax", _ANY, "one linear layer", "mnist", regression=True),
    "mlp": Model("mlp:mlp", _ANY, "one hidden layer of 64", "mnist", regression=True),
    "lenet": Model("lenet:lenet", _IMAGES, "LeNet-5, LeCun et al. 1998", "mnist", min_side=8),
    "cnn": Model("cnn:cnn", _IMAGES, "of FedAvg, McMahan et al. 2017", "mnist", min_side=4),
    "resnet20": Model("resnet:resnet20", _IMAGES, "He et al. 2016, group norm", "cifar10", min_side=8),
    "resnet20-bn": Model(
        "resnet:resnet20_bn", _IMAGES, "He et al. 2016, batch norm", "cifar10", min_side=8, batch_norm=True
    ),
    "resnet18": Model("resnet:resnet18", _IMAGES, "He et al. 2016, group norm", "cifar10", min_side=8),
    "resnet18-bn": Model(
        "resnet:resnet18_bn", _IMAGES, "He et al. 2016, batch norm", "cifar10", min_side=8, batch_norm=True
    ),
    "mobilenet": Model("mobilenet:mobilenet", _IMAGES, "Howard et al. 2017, half as wide", "cifar10", min_side=16),
    "lstm": Model("lstm:lstm", _TEXT, "of FedAvg, McMahan et al. 2017", "shakespeare"),
    "transformer": Model("transformer:transformer", _TEXT, "a small GPT-2, Radford et al. 2019", "shakespeare"),
}


def build(name: str, data: Source) -> nn.Module:
    """Build a model for a data set, initialised from torch's global generator.

    `name` is one of MODELS, or a function of the user's own; CannotUse if that does not return a module.
    """
    if is_user_code(name):
        from testbed.workload.models.custom import built

        return built(name, data)
    module, _, function = MODELS[name].function.partition(":")
    model = getattr(importlib.import_module(f"testbed.workload.models.{module}"), function)(data)
    return cast("nn.Module", model)
