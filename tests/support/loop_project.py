"""A workload with batch normalisation and dropout, and plain PyTorch loops of the example methods on it.

Only the order of the samples and the seed of each step come from the testbed.
"""

import copy
from pathlib import Path

import numpy as np
import torch
from torch.nn.functional import cosine_similarity, cross_entropy

from testbed.paths import EXPERIMENTS
from testbed.usercode.loader import import_file
from testbed.workload.partition.iid_sampling import BatchSampler
from testbed.workload.seeding import get_step_seed

EXAMPLES = EXPERIMENTS / "loops"
TEMPLATE = Path(__file__).parents[2] / "testbed/commands/templates/loop.py"
SIZES = (40, 56, 24)
BATCH_SIZE, LOCAL_STEPS, ROUNDS, LR, CLIP = 8, 3, 4, 0.01, 1.0
SOURCE = f"""
import torch
from torch import nn
from torch.utils.data import TensorDataset

def load():
    generator = torch.Generator().manual_seed(0)
    centres = torch.randn(4, 6, generator=generator)

    def draw(count, shift):
        labels = torch.randint(4, (count,), generator=generator)
        return TensorDataset(centres[labels] + torch.randn(count, 6, generator=generator) + shift, labels)

    return {{"train": [draw(size, rank) for rank, size in enumerate({SIZES})], "test": draw(60, 1)}}

def build():
    torch.manual_seed(0)
    layers = nn.Linear(6, 16, bias=False), nn.BatchNorm1d(16), nn.ReLU(), nn.Dropout(0.2)
    return nn.Sequential(nn.Sequential(*layers), nn.Linear(16, 4))

def frozen_backbone():
    torch.manual_seed(0)
    backbone = nn.Sequential(nn.Linear(6, 3000), nn.ReLU(), nn.Linear(3000, 16)).requires_grad_(False)
    return nn.Sequential(backbone, nn.Linear(16, 4))

def wide():
    return nn.Sequential(nn.Linear(6, 1000), nn.Linear(1000, 4))

class Centred(nn.Linear):
    def __init__(self):
        super().__init__(6, 4)
        self.register_buffer("centre", torch.zeros(6))

    def forward(self, x):
        if self.training:
            self.centre.lerp_(x.mean(0), 0.5)
        return super().forward(x - self.centre)

def unsaved():
    net = Centred()
    net.register_buffer("centre", torch.zeros(6), persistent=False)
    return net

def smooth(logits, labels):
    return nn.functional.cross_entropy(logits, labels, label_smoothing=0.1)
"""


def write_project(directory: Path):
    """Write the source, and return its module."""
    (directory / "user.py").write_text(SOURCE)
    return import_file(directory / "user.py")


def make_sections(directory: Path, algorithms: list, workload: dict | None = None, **sections) -> dict:
    """Return an experiment on the project, in which the last worker is slow."""
    keys = {"data": "load", "model": "build"} | (workload or {})
    keys |= {key: f"{directory}/user.py:{keys[key]}" for key in ("data", "model", "loss") if key in keys}
    return {
        "name": "study",
        "network": {"preset": "star", "workers": len(SIZES), "links": {"bandwidth": "20 Mbit/s", "rtt": "10 ms"}},
        "workload": {"batch_size": BATCH_SIZE, "lr": LR, "save_model": True} | keys,
        "compute": {"step": "20 ms", "slowdown": [1, 1, 3]},
        "algorithms": algorithms,
        "horizon": {"rounds": ROUNDS},
        "engine": "sim",
        "fair": False,  # each method keeps its paper's weights
        **sections,
    }


class PlainLoops:
    """The methods with AdamW and clipping. Each returns the `state_dict` of its final model."""

    def __init__(self, user):
        self._user = user
        self._shards = user.load()["train"]
        self._samplers = [BatchSampler(np.arange(size), BATCH_SIZE, 1, rank) for rank, size in enumerate(SIZES)]

    def _draw(self, rank, step):
        torch.manual_seed(get_step_seed(1, rank, BATCH_SIZE * step))
        return self._shards[rank][self._samplers[rank][step]]

    @staticmethod
    def _make_optimiser(net):
        return torch.optim.AdamW(net.parameters(), LR, weight_decay=0)

    @staticmethod
    def _update(net, optimiser):
        torch.nn.utils.clip_grad_norm_(net.parameters(), CLIP)
        optimiser.step()
        optimiser.zero_grad()

    def _train(self, net, rank, version, compute_loss):
        optimiser = self._make_optimiser(net.train())
        for step in range(LOCAL_STEPS * version, LOCAL_STEPS * (version + 1)):
            compute_loss(net, rank, *self._draw(rank, step)).backward()
            self._update(net, optimiser)
        return net

    def moon(self, mu=1.0):
        model = self._user.build().eval()
        previous = [copy.deepcopy(model) for _ in SIZES]

        def compute_loss(net, rank, x, y):
            z = net[0](x)
            near, far = (
                torch.exp(cosine_similarity(z, other[0](x).detach()) / 0.5) for other in (model, previous[rank])
            )
            return cross_entropy(net[1](z), y) - mu * torch.log(near / (near + far)).mean()

        for version in range(ROUNDS):
            previous = [self._train(copy.deepcopy(model), rank, version, compute_loss).eval() for rank in range(3)]
            model.load_state_dict(average(previous, SIZES))
        return model.state_dict()

    def fedbn(self):
        nets = [self._user.build() for _ in SIZES]
        for version in range(ROUNDS):
            for rank, net in enumerate(nets):
                self._train(net, rank, version, lambda net, _, x, y: cross_entropy(net(x), y))
            shared = {name: value for name, value in average(nets).items() if not name.startswith("0.1.")}
            for net in nets:
                net.load_state_dict(shared, strict=False)
        return average(nets)

    def desloc(self, k_u, k_v):
        nets = [self._user.build() for _ in SIZES]
        optimisers = [self._make_optimiser(net) for net in nets]
        for step in range(ROUNDS * LOCAL_STEPS + 1):
            for rank, net in enumerate(nets):
                x, y = self._draw(rank, step)
                cross_entropy(net(x), y).backward()
            for name, period in (("exp_avg", k_u), ("exp_avg_sq", k_v)):
                if step % period == 0:
                    for states in zip(*(optimiser.state.values() for optimiser in optimisers), strict=True):
                        mean = sum(state[name] for state in states) / len(states)
                        for state in states:
                            state[name] = mean.clone()
            mean_state = average(nets)
            for net, optimiser in zip(nets, optimisers, strict=True):
                if step and step % LOCAL_STEPS == 0:
                    net.load_state_dict(mean_state)
                self._update(net, optimiser)
        return mean_state


def average(nets, weights=(1, 1, 1)):
    states = [net.state_dict() for net in nets]
    return {name: sum(s[name] * w for s, w in zip(states, weights, strict=True)) / sum(weights) for name in states[0]}
