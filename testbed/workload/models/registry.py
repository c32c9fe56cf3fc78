"""Registry of built-in and custom models. PyTorch is imported only when a model is built."""

import importlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from testbed.spec.table_reference import strip_options
from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.base import DatasetInfo, Modality

if TYPE_CHECKING:
    from torch import nn


@dataclass(frozen=True)
class ModelInfo:
    """Factory and dataset requirements of a built-in model."""

    factory: str
    """`module:function` in `testbed.workload.models` that maps a `DatasetInfo` to a `torch.nn.Module`."""
    modalities: tuple[Modality, ...]
    description: str
    default_dataset: str
    """Dataset used to size the model when none is specified."""
    min_side: int = 1
    """Minimum image height and width, in pixels."""
    regression: bool = False
    """Whether the model supports regression."""
    batch_norm: bool = False
    """Whether the model uses batch normalisation."""

    def check_dataset(self, data: str, info: DatasetInfo) -> str:
        """Return an error message if the dataset is unsupported, otherwise an empty string."""
        if info.kind not in self.modalities:
            return f"expects {' or '.join(self.modalities)}, but {strip_options(data)} contains {info.kind}"
        if not info.num_classes and not self.regression:
            return f"is a classifier, but {strip_options(data)} has no classes"
        if info.kind is Modality.IMAGE and min(info.shape[1:]) < self.min_side:
            height, width = info.shape[1:]
            return f"needs images of at least {self.min_side} x {self.min_side}, but {data} has {height} x {width}"
        return ""


_IMAGES, _DENSE, _TEXT = (Modality.IMAGE,), (Modality.IMAGE, Modality.TABLE), (Modality.TEXT,)
_RESNET_GN, _RESNET_BN = "He et al. 2016, group norm", "He et al. 2016, batch norm"

MODELS: dict[str, ModelInfo] = {
    "softmax": ModelInfo("mlp:softmax", _DENSE, "one linear layer", "mnist", regression=True),
    "mlp": ModelInfo("mlp:mlp", _DENSE, "one hidden layer of 64 units", "mnist", regression=True),
    "lenet": ModelInfo("lenet:lenet", _IMAGES, "LeNet-5, LeCun et al. 1998", "mnist", min_side=8),
    "cnn": ModelInfo("cnn:cnn", _IMAGES, "FedAvg CNN, McMahan et al. 2017", "mnist", min_side=4),
    "resnet20": ModelInfo("resnet:resnet20", _IMAGES, _RESNET_GN, "cifar10", min_side=8),
    "resnet20-bn": ModelInfo("resnet:resnet20_bn", _IMAGES, _RESNET_BN, "cifar10", min_side=8, batch_norm=True),
    "resnet18": ModelInfo("resnet:resnet18", _IMAGES, _RESNET_GN, "cifar10", min_side=8),
    "resnet18-bn": ModelInfo("resnet:resnet18_bn", _IMAGES, _RESNET_BN, "cifar10", min_side=8, batch_norm=True),
    "mobilenet": ModelInfo("mobilenet:mobilenet", _IMAGES, "Howard et al. 2017, width 0.5", "cifar10", min_side=16),
    "lstm": ModelInfo("lstm:lstm", _TEXT, "FedAvg LSTM, McMahan et al. 2017", "shakespeare"),
    "transformer": ModelInfo("transformer:transformer", _TEXT, "a small GPT-2, Radford et al. 2019", "shakespeare"),
}


def build_model(name: str, data: DatasetInfo) -> nn.Module:
    """Build a built-in or custom model for a dataset, initialised from PyTorch's global RNG.

    Raises:
        UserCodeError: If a custom factory fails or does not return a module.
    """
    if is_user_code(name):
        from testbed.workload.models.custom import build_custom_model

        return build_custom_model(name, data)
    module, _, function = MODELS[name].factory.partition(":")
    model = getattr(importlib.import_module(f"testbed.workload.models.{module}"), function)(data)
    return cast("nn.Module", model)
