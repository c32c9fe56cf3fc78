"""Generator of small PyTorch workloads, each with the source that a user would write and a plain reference."""

import random
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
from torch import nn
from torch.nn import functional

from testbed.workload.batch_reader import SAMPLE_SIZE, SECOND_SAMPLE_SIZE

BATCH_SIZE, NUM_TRAIN, PENALTY = 8, 40, 0.05
ACTIVATIONS = {
    "classes": {
        "none": "z", "log_softmax": "z.log_softmax(1)", "softmax": "z.softmax(1)",
        "clamped": "z.softmax(1).clamp(min=1e-12)",
    },
    "binary": {
        "none": "z", "sigmoid": "z.sigmoid()", "clamped": "z.sigmoid().clamp(1e-6, 1 - 1e-6)",
        "by hand": "1 / (1 + (-z).exp())", "tanh": "(1 + (z / 2).tanh()) / 2",
    },
    "regression": {"none": "z"},
}  # fmt: skip
STRUCTURES = {
    "tensor": ("p", "out"),
    "tuple": ("p, h", "out[0]"),
    "dict": ("{'hidden': h, 'logits': p}", "out['logits']"),
    "features first": ("h, p", "out[1]"),
    "dict of features first": ("{'hidden': h, 'scores': p}", "out['scores']"),
    "nested": ("[h], {'scores': p}", "out[1]['scores']"),
}
"""What the model returns, and where its predictions are."""
OWN_LOSS_STRUCTURES = {
    "loss first": "loss, p", "loss second": "p, loss", "named loss": "{'logits': p, 'loss': loss}",
    "total": "{'logits': p, 'total': loss}", "features and loss": "h, p, loss",
}  # fmt: skip
AMBIGUOUS = ("features first", "dict of features first", "nested")
LOSSES = {
    "cross_entropy": "CrossEntropyLoss", "nll_loss": "NLLLoss", "binary_cross_entropy": "BCELoss",
    "binary_cross_entropy_with_logits": "BCEWithLogitsLoss", "mse_loss": "MSELoss", "smooth_l1_loss": "SmoothL1Loss",
    "l1_loss": "L1Loss",
}  # fmt: skip
CONTAINERS = {
    "arrays": "dict(train_inputs=x[:N], train_labels=y[:N], test_inputs=x[N:], test_labels=y[N:])",
    "table": "None",
    "datasets": "TensorDataset(x[:N], y[:N]), TensorDataset(x[N:], y[N:])",
    "lists": "pairs[:N], pairs[N:]",
    "dicts": "StackDataset(x=x[:N], y=y[:N]), StackDataset(x=x[N:], y=y[N:])",
    "objects": "DataLoader(pairs[:N], collate_fn=Batch), DataLoader(pairs[N:], collate_fn=Batch)",
}
SOURCE = """
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, StackDataset, TensorDataset, default_collate

N = {num_train}

class Batch:
    def __init__(self, samples):
        self.x, self.y = default_collate(samples)

def load():
    x, y = torch.tensor({x}), torch.tensor({y})
    pairs = list(zip(x, y))
    return {container}

class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.body, self.head = nn.Linear({num_features}, {hidden}), nn.Linear({hidden}, {width})

    def forward(self, {parameters}):
        {unpack}
        h = self.body(x).tanh()
        z = self.head(h)
        p = ({activation}){squeeze}
        {own_loss}
        return {output}

def loss(out, y):
    p = {select}
    return {function_loss}

def step(model, batch):
    x, y = {fields}
    out = model({argument})
    p = {select}
    return {loss}, {predictions}, y
"""


@dataclass(frozen=True)
class GeneratedWorkload:
    """One combination of the ways in which a model, its loss and its data can be written."""

    seed: int
    task: str
    activation: str
    squeeze: str
    structure: str
    loss: str
    """Function in `torch.nn.functional` that the user means."""
    route: str
    """How the loss is given: by default, as a class, as a function, by the model or by a step."""
    has_column_labels: bool
    has_float_labels: bool
    container: str
    num_test: int
    predictions: str
    """Expression for the predictions that a step returns."""
    common_size: int = 0
    """Number of features, hidden units, classes and samples in a batch, or 0 if they all differ."""

    @property
    def num_features(self) -> int:
        return self.common_size or 4

    @property
    def hidden(self) -> int:
        return self.common_size or 6

    @property
    def num_classes(self) -> int:
        return self.common_size or 3

    @property
    def thresholds(self) -> list[float]:
        """Thresholds by which a user's regression loss weights the labels. There are as many as samples."""
        is_weighted = self.task == "regression" and self.route in ("function", "model", "step")
        return [index / 4 for index in range(self.common_size)] if is_weighted else []

    @property
    def has_probabilities(self) -> bool:
        return self.activation not in ("none", "log_softmax")

    @property
    def batch_size(self) -> int:
        """Batch size, which is sometimes 1 if the testbed computes the loss."""
        if self.route in ("default", "class") and self.is_ordinary and self.seed % 4 == 0:
            return 1
        return self.common_size or BATCH_SIZE

    @property
    def is_ordinary(self) -> bool:
        """Whether the workload must be accepted as it is: it is correct in plain PyTorch, or easily made so."""
        if self.route in ("step", "model"):
            return True
        if self.route == "function" and self.task == "classes":
            return True
        if self.route == "function" and self.structure in AMBIGUOUS:
            has_one_shape = self.has_column_labels != bool(self.squeeze) and self.container != "table"
            return has_one_shape and (self.has_float_labels or self.task == "regression")
        pytorch_rejects_labels = self.task == "classes" and self.route == "class" and self.has_column_labels
        return self.structure not in AMBIGUOUS and not pytorch_rejects_labels

    def make_data(self) -> tuple[torch.Tensor, torch.Tensor]:
        """Return the inputs and a vector of labels, with the training samples first."""
        rng = np.random.default_rng(self.seed)
        x = torch.tensor(rng.normal(size=(NUM_TRAIN + self.num_test, self.num_features)), dtype=torch.float32)
        classes = x[:, : self.num_classes].argmax(1)
        classes[: self.num_classes] = torch.arange(self.num_classes)
        labels = {"classes": classes, "binary": (x[:, 0] > 0).long(), "regression": x[:, 0] - x[:, 1]}
        return x, labels[self.task]

    def write(self, directory: Path) -> dict[str, object]:
        """Write the user's files, and return the settings of the workload."""
        x, y = self.make_data()
        (directory / "user.py").write_text(self._format_source(x, y))
        settings: dict[str, object] = {"data": ":load", "model": ":Net", "batch_size": self.batch_size}
        if self.container == "table":
            rows = [",".join(map(str, [*row, label])) for row, label in zip(x.tolist(), y.tolist(), strict=True)]
            header = ",".join([*"abcdefg"[: self.num_features], "y"])
            (directory / "train.csv").write_text("\n".join([header, *rows[:NUM_TRAIN]]))
            (directory / "test.csv").write_text("\n".join([header, *rows[NUM_TRAIN:]]))
            settings["data"] = {"files": "train.csv", "test": "test.csv", "label": "y"}
        by_route = {
            "class": {"loss": f"torch.nn:{LOSSES[self.loss]}"},
            "function": {"loss": ":loss"},
            "step": {"training_step": ":step"},
        }
        return settings | by_route.get(self.route, {})

    def _format_source(self, x: torch.Tensor, y: torch.Tensor) -> str:
        y = y.float() if self.has_float_labels else y
        y = y[:, None] if self.has_column_labels else y
        if self.task == "classes":
            loss = f"F.{self.loss}({'p.log()' if self.has_probabilities else 'p'}, y.flatten())"
            function_loss = loss
        else:
            loss = f"F.{self.loss}(p, y.float().view_as(p))"
            function_loss = "(p - y).square().mean()" if self.loss == "mse_loss" else f"F.{self.loss}(p, y)"
        if self.thresholds:
            extra = f" + ((y.view(-1)[:, None] > torch.tensor({self.thresholds})).sum(1) * p.view(-1)).mean() / 10"
            loss += extra
            function_loss += extra
        parameters, own_loss = "x", ""
        output, select = STRUCTURES.get(self.structure) or (OWN_LOSS_STRUCTURES[self.structure], "out")
        if self.route == "model":
            parameters, own_loss = "x, y", f"loss = {loss} + {PENALTY} * self.head.weight.square().sum()"
        is_object = self.container == "objects"
        fields = {"objects": "batch.x, batch.y", "dicts": "batch['x'], batch.pop('y')"}.get(self.container, "batch")
        return SOURCE.format(
            num_train=NUM_TRAIN, x=x.tolist(), y=y.tolist(), container=CONTAINERS[self.container],
            width=self.num_classes if self.task == "classes" else 1, num_features=self.num_features,
            hidden=self.hidden, parameters="batch" if is_object else parameters,
            unpack=f"x, y = {fields}" if is_object else "", activation=ACTIVATIONS[self.task][self.activation],
            squeeze=self.squeeze, own_loss=own_loss, output=output, select=select, function_loss=function_loss,
            fields=fields, argument="batch" if is_object else "x", loss=loss, predictions=self.predictions,
        )  # fmt: skip

    def compute_loss(self, net: nn.Sequential, x: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        """Return the intended loss of a network without the last activation."""
        if self.task == "classes":
            loss = functional.cross_entropy(net(x), y)
        elif "entropy" in self.loss:
            loss = functional.binary_cross_entropy_with_logits(net(x)[:, 0], y.float())
        else:
            loss = getattr(functional, self.loss)(net(x)[:, 0], y.float())
        for threshold in self.thresholds:
            loss = loss + ((y > threshold) * net(x)[:, 0]).mean() / 10
        if self.route == "model":
            return loss + PENALTY * net.head.weight.square().sum()
        return loss / 2 if (self.task, self.route) == ("regression", "default") else loss

    def compute_score(self, net: nn.Sequential, x: torch.Tensor, y: torch.Tensor) -> float:
        """Return its accuracy or RMSE."""
        if self.task == "regression":
            return (net(x)[:, 0] - y).square().mean().sqrt().item()
        threshold = 0 if "entropy" in self.loss else 0.5
        predicted = net(x).argmax(1) if self.task == "classes" else net(x)[:, 0] > threshold
        return (predicted == y).float().mean().item()


def generate_workload(seed: int) -> GeneratedWorkload:
    """Draw a workload."""
    rng = random.Random(seed)
    task = rng.choice(["classes", "binary", "binary", "regression"])
    route = rng.choice(["default", "class", "function", "model", "step"])
    container = rng.choice(list(CONTAINERS))
    activation = rng.choice(["none", *ACTIVATIONS[task]])
    predictions = ["p", "p.detach()"]
    if task == "classes":
        if route == "class" and activation != "none":
            activation = "log_softmax"
        loss = "cross_entropy" if activation == "none" else "nll_loss"
        predictions += ["p.argmax(-1)"]
    elif task == "regression":
        loss = "mse_loss" if route == "default" else rng.choice(["mse_loss", "smooth_l1_loss", "l1_loss"])
    elif activation != "none":
        loss = "binary_cross_entropy"
        predictions += ["p > 0.5", "p.round()"]
    elif route != "default" and rng.random() < 0.3:
        loss = "mse_loss"
    else:
        loss = "binary_cross_entropy_with_logits"
        predictions += ["p.detach().sigmoid()", "(p > 0).long()", "(p > 0).float()"]
    has_column_labels = rng.random() < 0.4 and (task, container) != ("classes", "arrays")
    is_regression_vector = container == "arrays" and not has_column_labels and route in ("default", "model")
    return GeneratedWorkload(
        seed, task, activation,
        squeeze=rng.choice(["", "", ".squeeze()", ".squeeze(1)"]),
        structure=rng.choice(list(OWN_LOSS_STRUCTURES) if route == "model" else ["tensor", "tensor", *STRUCTURES]),
        loss=loss, route=route, has_column_labels=has_column_labels,
        has_float_labels=task == "binary" and rng.random() < 0.5 and not is_regression_vector,
        container=container, num_test=3 * BATCH_SIZE + rng.choice([0, 1, 1, 5]), predictions=rng.choice(predictions),
        common_size=rng.choice([0, 0, SAMPLE_SIZE, SECOND_SAMPLE_SIZE]),
    )  # fmt: skip
