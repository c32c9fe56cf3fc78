"""Generator of correct workloads with a label per token, which vary the padding, the shift and the class axis."""

import random
from dataclasses import dataclass, replace
from pathlib import Path

import torch
from torch.nn import functional

from testbed.workload.batch_reader import SAMPLE_SIZE, SECOND_SAMPLE_SIZE

NUM_TRAIN = 40
LAYOUTS = {
    "classes last": ("z", "out"),
    "classes first": ("z.transpose(1, 2)", "out.transpose(1, 2)"),
    "contiguous classes first": ("z.transpose(1, 2).contiguous()", "out.permute(0, 2, 1)"),
    "time first": ("z.transpose(0, 1).contiguous()", "out.transpose(0, 1)"),
}
"""What the model returns, given N x T x C logits, and how the loss restores those."""
SHIFTS = {"none": "z, y", "slice": "z[:, :-1], y[:, 1:]", "pad": "z, F.pad(y, (0, 1), value=IGNORED)[..., 1:]"}
ARGUMENTS = {
    "flat": "z.reshape(-1, z.shape[-1]), y.reshape(-1)",
    "classes second": "z.movedim(-1, 1), y",
    "time first": "z.transpose(0, 1).flatten(0, 1), y.T.flatten()",
    "selected": "z[y != IGNORED], y[y != IGNORED]",
}
CALLS = {
    "function": "F.cross_entropy(z, y, WEIGHTS, ignore_index=IGNORED)",
    "imported": "cross_entropy(input=z, target=y, weight=WEIGHTS, ignore_index=IGNORED)",
    "module": "nn.CrossEntropyLoss(WEIGHTS, ignore_index=IGNORED)(z, y)",
    "likelihood": "F.nll_loss(z.log_softmax(1), y, WEIGHTS, ignore_index=IGNORED)",
}
RETURNS = {
    "as given": "out, labels",
    "detached": "out.detach().float().cpu(), labels.clone()",
    "as the loss saw them": "z, y",
    "decoded": "z.argmax(1), y",
}
SELECTIONS = {
    "none": "z, y",
    "relabelled": "z, y.masked_fill(confidence > 0.6, IGNORED)",
    "assigned": "z, assign(y, confidence > 0.6)",
    "replaced": "z, torch.where(confidence < 0.6, y, torch.full_like(y, IGNORED))",
    "masked": "z[(confidence < 0.6) & (y != IGNORED)], y[(confidence < 0.6) & (y != IGNORED)]",
    "easiest": "z[order[len(y) // 4 :]], y[order[len(y) // 4 :]]",
    "hardest": "z.index_select(0, order[:-1]), y.gather(0, order[:-1])",
    "dropped by index": "z, assign(y, order[-1:])",
}
"""Ways to train on only some tokens, given the confidence of each prediction and their order by it."""
AUGMENTATIONS = {"none": "x", "replaced tokens": "x.masked_fill(torch.rand(x.shape) < 0.4, 1) if model.training else x"}
CONTAINERS = {
    "arrays": "dict(train_inputs=x[:N], train_labels=y[:N], test_inputs=x[N:], test_labels=y[N:])",
    "datasets": "TensorDataset(x[:N], y[:N]), TensorDataset(x[N:], y[N:])",
    "dicts": "StackDataset(x=x[:N], labels=y[:N]), StackDataset(x=x[N:], labels=y[N:])",
}
SOURCE = """
import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.functional import cross_entropy
from torch.utils.data import StackDataset, TensorDataset

N, IGNORED, WEIGHTS = {num_train}, {ignored}, {weights}

def load():
    x, y = torch.tensor({x}), torch.tensor({y})
    return {container}

def prepare(out, y):
    z = {restore}
    z, y = {shift}
    return select({arguments})

def assign(y, dropped):
    y = y.clone()
    y[dropped] = IGNORED
    return y

def select(z, y):
    if not {selects}:
        return z, y
    z, y = z.movedim(1, -1).flatten(0, -2), y.flatten()
    confidence = z.detach().softmax(1).max(1).values
    order = confidence.argsort()
    return {selection}

def loss(out, labels):
    z, y = prepare(out, labels)
    return {call}

class Net(nn.Embedding):
    def __init__(self):
        super().__init__({num_classes}, {num_classes})

    def forward(self, {parameters}):
        z = super().forward(x)
        out = {layout}
        return {output}

def compiled():
    return torch.compile(Net(), backend="aot_eager")

def step(model, batch):
    x, labels = {fields}
    out = model({augmentation})
    z, y = prepare(out, labels)
    return {call}, {returned}
"""


@dataclass(frozen=True)
class GeneratedSequences:
    """One way to write a model that predicts a label for each token, and its loss."""

    seed: int
    batch_size: int
    length: int
    num_classes: int
    num_test: int
    padding: int | None
    has_class_weights: bool
    layout: str
    shift: str
    arguments: str
    call: str
    route: str
    """How the loss is given: as a function, by the model or by a step."""
    returned: str
    container: str
    selection: str = "none"
    augmentation: str = "none"
    is_compiled: bool = False

    @property
    def ignored(self) -> int:
        return -100 if self.padding is None else self.padding

    @property
    def class_weights(self) -> torch.Tensor | None:
        return 1.0 + torch.arange(self.num_classes) if self.has_class_weights else None

    def make_data(self) -> tuple[torch.Tensor, torch.Tensor]:
        """Return the tokens and the padded labels, with the training samples first."""
        rng = torch.Generator().manual_seed(self.seed)
        size = NUM_TRAIN + self.num_test
        x = torch.randint(self.num_classes, (size, self.length), generator=rng)
        y = torch.randint(self.num_classes, x.shape, generator=rng)
        lengths = torch.randint(2, self.length + 1, (size, 1), generator=rng)
        if self.padding is not None:
            y[torch.arange(self.length) >= lengths] = self.padding
            # Every sample has a label that counts, so that no loss is the mean of nothing.
            y[:, 1] = y[:, 1].masked_fill(y[:, 1] == self.padding, 1)
        return x, y

    def write(self, directory: Path) -> dict[str, object]:
        """Write the user's file, and return the settings of the workload."""
        x, y = self.make_data()
        layout, restore = LAYOUTS[self.layout]
        has_own_loss = self.route == "model"
        source = SOURCE.format(
            num_train=NUM_TRAIN, ignored=self.ignored, x=x.tolist(), y=y.tolist(), num_classes=self.num_classes,
            weights=f"torch.tensor({self.class_weights.tolist()})" if self.has_class_weights else None,
            container=CONTAINERS[self.container], layout=layout, restore=restore, shift=SHIFTS[self.shift],
            arguments=ARGUMENTS[self.arguments], call=CALLS[self.call], returned=RETURNS[self.returned],
            selects=self.selection != "none", selection=SELECTIONS[self.selection],
            augmentation=AUGMENTATIONS[self.augmentation],
            parameters="x, labels" if has_own_loss else "x",
            output="{'logits': out, 'loss': loss(out, labels)}" if has_own_loss else "out",
            fields="batch['x'], batch['labels']" if self.container == "dicts" else "batch",
        )  # fmt: skip
        (directory / "user.py").write_text(source)
        by_route = {"function": {"loss": ":loss"}, "step": {"training_step": ":step"}, "model": {}}
        model = ":compiled" if self.is_compiled else ":Net"
        return {"data": ":load", "model": model, "batch_size": self.batch_size, **by_route[self.route]}

    def list_counted(self, table: torch.Tensor, x: torch.Tensor, y: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """Return the logits and the label of each token that counts, given the model's table of logits."""
        offset = int(self.shift != "none")
        pairs = [
            (tokens[index], labels[index + offset])
            for tokens, labels in zip(x.tolist(), y.tolist(), strict=True)
            for index in range(self.length - offset)
            if labels[index + offset] != self.ignored
        ]
        tokens, labels = torch.tensor(pairs).T
        return table[tokens], labels

    def compute_loss(self, table: torch.Tensor, x: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        return functional.cross_entropy(*self.list_counted(table, x, y), self.class_weights)


def generate_sequences(seed: int) -> GeneratedSequences:
    """Draw a workload. In most, some or all dimensions equal each other and the size of a batch that checks use."""
    rng = random.Random(seed)
    common = rng.choice([SAMPLE_SIZE, SAMPLE_SIZE, SECOND_SAMPLE_SIZE, 5])
    chance = rng.choice([1, 1, 0.5])
    batch_size, length, num_classes = (common if rng.random() < chance else other for other in (8, 6, 4))
    return GeneratedSequences(
        seed, batch_size, length, num_classes, num_test=3 * batch_size + rng.choice([0, 1, 2]),
        padding=rng.choice([None, 0, 0, -1, -100, num_classes]), has_class_weights=rng.random() < 0.25,
        layout=rng.choice(list(LAYOUTS)), shift=rng.choice(list(SHIFTS)), arguments=rng.choice(list(ARGUMENTS)),
        call=rng.choice(list(CALLS)), route=rng.choice(["function", "model", "step", "step"]),
        returned=rng.choice(["as given", *RETURNS]), container=rng.choice(list(CONTAINERS)),
    )  # fmt: skip


def generate_training_tricks(seed: int) -> GeneratedSequences:
    """Draw a workload that may also select tokens, augment them and be compiled. Low seeds are quick."""
    rng = random.Random(f"tricks {seed}")
    return replace(
        generate_sequences(1000 + seed),
        selection=list(SELECTIONS)[seed % len(SELECTIONS)],
        augmentation=rng.choice(list(AUGMENTATIONS)),
        is_compiled=seed >= 10 and rng.random() < 0.3,
    )
