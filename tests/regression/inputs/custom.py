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

    return torch.nn.Embedding(data.classes, data.classes)
