"""User code in the styles that people bring, and helpers that run it in this process."""

import re
from pathlib import Path
from typing import Any

from testbed.compute.snapshot import Evaluation, Snapshot, evaluate
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec
from testbed.usercode.loader import import_file
from testbed.workload.objective import Objective

SOURCE = """
import numpy as np
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, Dataset, TensorDataset, random_split

READS = []


def split(x, y):
    return {"train_inputs": x[:60], "train_labels": y[:60], "test_inputs": x[60:], "test_labels": y[60:]}


def features():
    x = np.random.default_rng(0).normal(size=(100, 4)).astype(np.float32)
    return split(x, (x[:, 0] + x[:, 1] > 0).astype(int))


def multi_label():
    x = np.random.default_rng(0).normal(size=(100, 4)).astype(np.float32)
    return split(x, (x[:, :3] > 0).astype(int))


def masks():
    rng = np.random.default_rng(0)
    x = rng.normal(size=(100, 3, 5, 5)).astype(np.float32)
    return split(x, np.where(rng.random((100, 5, 5)) < rng.random((100, 1, 1)), 255, x.argmax(1)))


def pixels():
    return split(np.random.default_rng(0).integers(256, size=(100, 1, 2, 2), dtype=np.uint8), np.arange(100) % 2)


class Noisy(Dataset):
    def __init__(self, size, noise=0.0, start=0):
        self.size, self.noise, self.start = size, noise, start

    def __len__(self):
        return self.size

    def __getitem__(self, index):
        READS.append(index)
        x = torch.tensor(np.random.default_rng(self.start + index).normal(size=4), dtype=torch.float32)
        return x + self.noise * (torch.randn(4) + np.random.rand()), int(x[0] > 0)


def augmented():
    return Noisy(64, 0.1), Noisy(40, start=1000)


def large():
    return {"train": Noisy(100_000), "test": Noisy(40)}


def medium():
    return {"train": Noisy(400), "test": Noisy(40)}


def randomly_split():
    return random_split(TensorDataset(torch.randn(50, 4), torch.arange(50) % 2), [40, 10])


def per_site():
    return {"train": {"lima": Noisy(10), "oslo": Noisy(30)}, "test": {"oslo": Noisy(9), "lima": Noisy(5)}}


def pad(samples):
    ids = nn.utils.rnn.pad_sequence([torch.tensor(sample) for sample in samples], batch_first=True)
    return {"input_ids": ids, "labels": ids.masked_fill(ids == 0, -100), "text": ["unused"] * len(ids)}


def sentences():
    samples = [[1 + (start + step) % 6 for step in range(2 + start % 4)] for start in range(30)]
    return DataLoader(samples[:20], collate_fn=pad), DataLoader(samples[20:], collate_fn=pad)


def linear(data):
    return nn.Sequential(nn.Flatten(), nn.Linear(4, data.num_classes))


def segmenter(data):
    return nn.Conv2d(3, data.num_classes, 1)


def dropout():
    return nn.Sequential(nn.Linear(4, 8).requires_grad_(False), nn.Linear(8, 8), nn.Dropout(0.3), nn.LazyLinear(2))


def probability():
    return nn.Sequential(nn.Linear(4, 1), nn.Sigmoid(), nn.Flatten(0))


def normed():
    return nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4), nn.Dropout(0.2), nn.Linear(4, 2))


def pretrained():
    net = normed()
    net[1].running_mean += 3
    return net


def norm_in_eval_mode():
    net = pretrained()
    net[1].eval()
    return net


def norm_kept_by_train():
    net = pretrained()
    net[1].train = lambda mode=True: nn.Module.train(net[1], False)
    return net


def spectral():
    return nn.utils.parametrizations.spectral_norm(nn.Linear(4, 2))


class Counting(nn.Linear):
    def __init__(self):
        super().__init__(4, 2)
        self.register_buffer("calls", torch.ones(()))

    def forward(self, x):
        self.calls += 1
        return super().forward(x) / self.calls


class Causal(nn.Module):
    def __init__(self):
        super().__init__()
        self.embedding, self.head = nn.Embedding(7, 3), nn.Linear(3, 7, bias=False)
        self.head.weight = self.embedding.weight

    def forward(self, input_ids, labels=None):
        logits = self.head(self.embedding(input_ids))
        return {"loss": F.cross_entropy(logits[:, :-1].transpose(1, 2), labels[:, 1:]), "logits": logits}


def focal(logits, labels):
    losses = F.cross_entropy(logits, labels, reduction="none")
    return ((1 - torch.exp(-losses)) ** 2 * losses).mean()


def focal_step(model, batch):
    inputs, labels = batch
    logits = model(inputs)
    return focal(logits, labels), logits, labels


def bce(probabilities, labels):
    return F.binary_cross_entropy(probabilities, labels.float())


def detached(logits, labels):
    return (logits.argmax(1) != labels).float().mean()


def margin(logits, labels):
    return ((logits[:, 1] - logits[:, 0]) * (2 * labels - 1)).mean() - 5


def broken(logits, labels):
    return 1 / 0
"""
SITES = {
    "sites": {"oslo": {"hosts": ["server", "w1", "w3"]}, "lima": {"hosts": ["w2"]}},
    "links": [{"between": ["oslo", "lima"], "bandwidth": "20 Mbit/s", "rtt": "20 ms"}],
    "server": "server",
}


def make_sections(target: Any = None, network: Any = None, **workload: Any) -> dict[str, Any]:
    """Return an experiment. Names of functions in `SOURCE` are written with a leading colon."""
    workload = {"data": ":features", "model": ":linear", "batch_size": 8, "lr": 0.1, **workload}
    return {
        "name": "custom",
        "network": network or {"preset": "star", "workers": 1, "links": {"bandwidth": "20 Mbit/s", "rtt": "20 ms"}},
        "workload": {key: f"./user.py{value}" if str(value)[0] == ":" else value for key, value in workload.items()},
        "compute": {"step": "20 ms"},
        "algorithms": ["fedavg"],
        "horizon": {"time": "2 s", "evaluate_every": "0.5 s", "target": target or {"loss": 0.1}},
        "engine": "sim",
    }


def make_run(directory: Path, target: Any = None, network: Any = None, **workload: Any) -> RunSpec:
    """Validate an experiment in `directory` and return its run."""
    (directory / "user.py").exists() or (directory / "user.py").write_text(SOURCE)
    document = Document("custom.yaml", make_sections(target, network, **workload))
    return read_document(document, directory / "custom.yaml").runs[0]


def score(objective: Objective, model: Any = None) -> Evaluation:
    """Evaluate a model, by default the initial one."""
    *_, row = evaluate(objective, Snapshot("server", 0.0, 0, 0, objective.initial if model is None else model))
    assert row is not None
    return row


def paste_step(message: str, settings: dict[str, Any]) -> dict[str, Any]:
    """Follow the instructions of a refusal, and return the new settings of the workload."""
    match = re.search(r'"training_step: ((\S+):\w+)".*?\n(def .*?\n    return [^\n]*)', message, re.DOTALL)
    assert match, message
    with Path(match[2]).open("a") as file:
        file.write(f"\n\n{match[3]}\n")
    import_file.cache_clear()
    return {key: value for key, value in settings.items() if key != "loss"} | {"training_step": match[1]}
