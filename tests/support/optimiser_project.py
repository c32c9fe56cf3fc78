"""A small transformer with the optimisers that people bring, and plain PyTorch loops that train it."""

from pathlib import Path

import torch
from torch.nn.utils import clip_grad_norm_, parameters_to_vector, vector_to_parameters

import testbed as tb
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.usercode.loader import import_file
from tests.support.cli import call_without_report

NUM_WORKERS = 3
BATCH_SIZE = 4
SOURCE = """
import torch
from torch import nn
from torch.nn import functional as F
from torch.optim import lr_scheduler
from torch.utils.data import TensorDataset

def make_batch(seed):
    tokens = torch.randint(16, (4, 9), generator=torch.Generator().manual_seed(seed))
    return tokens[:, :-1], tokens[:, 1:]

def load():
    # Each worker has one batch, so the order of its samples does not matter.
    train = {f"w{rank + 1}": TensorDataset(*make_batch(rank)) for rank in range(3)}
    return {"train": train, "test": TensorDataset(*make_batch(9))}

class Transformer(nn.Module):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.head = nn.Linear(8, 16)  # defined first, although it comes last
        self.embedding = nn.Embedding(16, 8)
        self.position = nn.Parameter(0.1 * torch.randn(8, 8))
        self.qkv = nn.Linear(8, 24, bias=False)
        self.mlp = nn.Sequential(nn.LayerNorm(8), nn.Linear(8, 16), nn.GELU(), nn.Linear(16, 8))
        self.unused = nn.Parameter(torch.ones(3))

    def forward(self, tokens):
        x = self.embedding(tokens) + self.position
        x = x + F.scaled_dot_product_attention(*self.qkv(x).chunk(3, -1), is_causal=True)
        return self.head(x + self.mlp(x))

class Smoothed(torch.optim.Optimizer):
    # It has state outside self.state, replaces its tensors, and keeps a gradient.
    def __init__(self, params, lr, beta=0.5, weight_decay=0.0):
        super().__init__(params, {"lr": lr, "beta": beta, "weight_decay": weight_decay})
        self.count = 0

    @torch.no_grad()
    def step(self, closure=None):
        self.count += 1
        for group in self.param_groups:
            for p in group["params"]:
                if p.grad is not None:
                    direction = p.grad.lerp(self.state[p].get("last", p.grad), group["beta"])
                    self.state[p]["last"] = p.grad
                    p.data = p.data - group["lr"] * (direction + group["weight_decay"] * p) / self.count**0.5

def groups(model, lr, decay=0.0):
    matrices = [p for p in model.parameters() if p.ndim == 2]
    vectors = [p for p in model.parameters() if p.ndim < 2]
    optimiser = Smoothed([{"params": matrices, "weight_decay": decay}, {"params": vectors, "lr": 2 * lr}], lr)
    factors = [lambda step: min(step / 3, 1), lambda step: 1 - step / 20]
    return [optimiser], [lr_scheduler.LambdaLR(optimiser, factors)]

def one_cycle(model, lr):
    optimiser = torch.optim.AdamW(model.parameters())
    return [optimiser], [lr_scheduler.OneCycleLR(optimiser, lr, total_steps=13)]

def rmsprop(model, lr):
    return [torch.optim.RMSprop(model.parameters(), lr, momentum=0.5, alpha=0.9)], []

def muon(model, lr):
    hidden = [model.qkv.weight, model.mlp[1].weight, model.mlp[3].weight]
    others = [p for p in model.parameters() if not any(p is matrix for matrix in hidden)]
    return [torch.optim.Muon(hidden, lr, weight_decay=0.1), torch.optim.AdamW(others, 0.004, weight_decay=0.1)], []
"""


def write_project(directory: Path, extra: str = ""):
    """Write the source, and return its module."""
    (directory / "user.py").write_text(SOURCE + extra)
    return import_file(directory / "user.py")


def make_sections(directory: Path, workload: dict, **sections) -> dict:
    """Return an experiment on the project. A value of None removes a key of the workload."""
    keys = {"data": "./user.py:load", "model": "./user.py:Transformer", "batch_size": BATCH_SIZE, "lr": 0.01} | workload
    keys = {key: value for key, value in keys.items() if value is not None}
    for key in ("data", "model", "optimizer"):
        if str(keys.get(key)).startswith("./"):
            keys[key] = f"{directory}/{keys[key][2:]}"
    network = {"preset": "star", "workers": NUM_WORKERS, "links": {"bandwidth": "100 Mbit/s", "rtt": "1 ms"}}
    defaults = {"name": "study", "engine": "sim", "algorithms": ["fedavg"], "horizon": {"time": "2 s"}}
    return {"network": network, "workload": keys, "compute": {"step": "100 ms"}, **defaults, **sections}


def read_project(directory: Path, workload: dict, **sections):
    """Validate an experiment, and return its sweep."""
    document = Document("study.yaml", make_sections(directory, workload, **sections))
    return read_document(document, directory / "study.yaml")


def run_project(directory: Path, workload: dict, **sections) -> tb.Results:
    """Run an experiment that saves its models, without a report."""
    experiment = make_sections(directory, {"save_model": True, **workload}, **sections)
    return call_without_report(tb.run, experiment, results=directory / "results", jobs=1, progress=False)


def read_weights(results: tb.Results, label: str, model: torch.nn.Module) -> torch.Tensor:
    """Return the final parameters of an entry as a vector."""
    model.load_state_dict(results.state_dict(label, seed=1))
    return parameters_to_vector(model.parameters()).detach()


class Worker:
    """A model with its optimisers and schedulers, as a plain PyTorch script has them."""

    def __init__(self, user, configure, clip):
        self.model = user.Transformer()
        self.configure = configure
        self.optimisers, self.schedulers = configure(self.model)
        self.clip = clip
        self.steps = 0

    def reset(self):
        """Create new optimisers, whose schedulers continue where the old ones were."""
        self.optimisers, self.schedulers = self.configure(self.model)
        for scheduler in self.schedulers:
            scheduler.optimizer._opt_called = True  # or it would warn
            for _ in range(self.steps):
                scheduler.step()

    def step(self, batches):
        self.model.zero_grad()
        losses = [torch.nn.functional.cross_entropy(self.model(x).flatten(0, 1), y.flatten()) for x, y in batches]
        torch.stack(losses).mean().backward()
        clip_grad_norm_(self.model.parameters(), self.clip)
        for item in (*self.optimisers, *self.schedulers):
            item.step()
        self.steps += 1

    @property
    def vector(self):
        return parameters_to_vector(self.model.parameters()).detach().clone()


def run_loop(user, configure, algorithm, steps, local_steps, clip, noise=0.0):
    """Return the weights after some steps of each worker. `noise` perturbs the initial weights."""
    workers = [Worker(user, configure, clip) for _ in range(NUM_WORKERS)]
    batches = [user.make_batch(rank) for rank in range(NUM_WORKERS)]
    x = workers[0].vector
    x *= 1 + noise * torch.randn(len(x), generator=torch.Generator().manual_seed(0))
    if algorithm == "ssgd":
        vector_to_parameters(x, workers[0].model.parameters())
        for _ in range(steps):
            workers[0].step(batches)
        return workers[0].vector
    velocity = torch.zeros_like(x)
    for _ in range(steps // local_steps):
        for worker, batch in zip(workers, batches, strict=True):
            vector_to_parameters(x.clone(), worker.model.parameters())
            if algorithm == "fedavg":
                worker.reset()
            for _ in range(local_steps):
                worker.step([batch])
        delta = x - torch.stack([worker.vector for worker in workers]).mean(0)
        if algorithm == "diloco":
            velocity = 0.9 * velocity + delta
            delta = 0.7 * (delta + 0.9 * velocity)
        x = x - delta
    return x
