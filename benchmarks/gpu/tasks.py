"""The data and the model of the GPU benchmark. Random images in the shape of CIFAR-10 cost as much as the real ones."""

import sys
from pathlib import Path

import numpy as np
import torch
from torch import nn

sys.path.insert(0, str(Path(__file__).parents[2] / "experiments" / "custom"))
from augmented_cifar import Images, crop_and_flip

NUM_TRAIN, NUM_TEST = 50_000, 1000


def draw_images() -> tuple[np.ndarray, np.ndarray]:
    """Return the images and the labels of both sets."""
    rng = np.random.default_rng(0)
    size = NUM_TRAIN + NUM_TEST
    return rng.integers(256, size=(size, 3, 32, 32), dtype=np.uint8), rng.integers(10, size=size)


def normalise(images: np.ndarray) -> torch.Tensor:
    """Return pixels with a mean of 0 and a variance of about 1."""
    return torch.from_numpy((images.astype(np.float32) / 255 - 0.5) / 0.29)


def load_augmented() -> dict[str, Images]:
    """Return datasets that crop and flip each image, as those of the template `resnet18` do."""
    images, labels = draw_images()
    return {
        "train": Images(images[:NUM_TRAIN], labels[:NUM_TRAIN], lambda image: normalise(crop_and_flip(image))),
        "test": Images(images[NUM_TRAIN:], labels[NUM_TRAIN:], normalise),
    }


def load_tensors() -> dict[str, torch.Tensor]:
    """Return the images without augmentation."""
    images, labels = draw_images()
    x, y = normalise(images), torch.from_numpy(labels)
    train = {"train_inputs": x[:NUM_TRAIN], "train_labels": y[:NUM_TRAIN]}
    return train | {"test_inputs": x[NUM_TRAIN:], "test_labels": y[NUM_TRAIN:]}


def cnn() -> nn.Module:
    """Return the network of the CIFAR-10 task in pfl's paper (arXiv:2404.06430)."""
    features = nn.Conv2d(3, 32, 3), nn.ReLU(), nn.Conv2d(32, 64, 3), nn.ReLU(), nn.MaxPool2d(2), nn.Dropout(0.25)
    head = nn.Linear(64 * 14 * 14, 128), nn.ReLU(), nn.Dropout(0.5), nn.Linear(128, 10)
    return nn.Sequential(*features, nn.Flatten(), *head)
