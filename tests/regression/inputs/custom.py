"""Datasets and a model small enough that every reference run takes a moment."""

import numpy as np


def split(inputs, labels):
    return {
        "train_inputs": inputs[8:],
        "train_labels": labels[8:],
        "test_inputs": inputs[:8],
        "test_labels": labels[:8],
    }


def images():
    pixels = np.random.RandomState(1).randint(0, 128, (40, 3, 16, 16))
    labels = np.arange(40) % 4
    return split((pixels + 40 * labels[:, None, None, None]).astype(np.uint8), labels)


def text():
    tokens = np.random.RandomState(1).randint(1, 3, (40, 9)).cumsum(axis=1) % 7
    return split(tokens[:, :-1], tokens[:, 1:])


def bigram(data):
    import torch

    return torch.nn.Embedding(data.num_classes, data.num_classes)


def skip_zeros(logits, labels):
    import torch

    return torch.nn.functional.cross_entropy(logits.transpose(1, 2), labels, ignore_index=0)


def sites():
    return {**images(), "train_groups": ["w3", "w1", "w1", "w2", "w4", "w1", "w2", "w1"] * 4}


def one_hot():
    return {key: np.eye(4)[array] if key.endswith("labels") else array for key, array in images().items()}


def soft():
    return {key: (array + 0.5) / 4 if key.endswith("labels") else array for key, array in images().items()}


def with_validation():
    import torch
    from torch.utils.data import TensorDataset

    arrays = images()
    inputs, labels = torch.tensor(arrays["train_inputs"]) / 255, torch.tensor(arrays["train_labels"])
    rows = {"train": slice(16), "val": slice(16, 24), "test": slice(24, 32)}
    return {key: TensorDataset(inputs[part], labels[part]) for key, part in rows.items()}


def weighted():
    import torch
    from torch.utils.data import DataLoader, TensorDataset, WeightedRandomSampler

    inputs, labels, test_inputs, test_labels = map(torch.from_numpy, images().values())
    train = DataLoader(TensorDataset(inputs / 255, labels), sampler=WeightedRandomSampler(labels + 1, len(labels)))
    return {"train": train, "test": TensorDataset(test_inputs / 255, test_labels)}


def frozen_norm(data):
    from torch import nn

    norm = nn.BatchNorm2d(3).requires_grad_(False)
    norm.running_var += 3
    return nn.Sequential(norm, nn.Flatten(), nn.Dropout(0.2), nn.Linear(768, data.num_classes))


def rare_bias(data):
    import torch

    class Net(torch.nn.Linear):
        def forward(self, x):
            return torch.nn.functional.linear(x.flatten(1), self.weight, None if self.training else 10 * self.bias)

    return Net(64, data.num_classes)


def tied(data):
    from torch import nn

    shared = nn.Linear(64, 64)
    return nn.Sequential(nn.Flatten(), shared, nn.Linear(64, 64), nn.ReLU(), shared, nn.Linear(64, data.num_classes))
