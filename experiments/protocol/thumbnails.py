"""A cheaper task for tuning: CIFAR-10 at 8 x 8 pixels, with training images in place of the test set."""

import numpy as np
import torch
from torch.nn.functional import avg_pool2d, pad
from torch.utils.data import Dataset, TensorDataset

from testbed import load_dataset

SIZE = 8
VALIDATION_FRACTION = 0.1


class Augmented(Dataset):
    """Images that are shifted by up to one pixel, which is four of the original's, and mirrored half of the time."""

    def __init__(self, images: torch.Tensor, labels: torch.Tensor) -> None:
        self.padded = pad(images, (1, 1, 1, 1)).numpy()
        self.targets = labels.tolist()

    def __len__(self) -> int:
        return len(self.targets)

    def __getitem__(self, index: int) -> tuple[torch.Tensor, int]:
        top = np.random.randint(3)
        left = np.random.randint(3)
        image = self.padded[index, :, top : top + SIZE, left : left + SIZE]
        if np.random.random() < 0.5:
            image = image[:, :, ::-1]
        return torch.from_numpy(image.copy()), self.targets[index]


def load() -> dict[str, Dataset]:
    """Split the training images at random into a training set and a validation set."""
    data = load_dataset("cifar10")
    pixels = torch.tensor(np.asarray(data.train_inputs), dtype=torch.float32)
    images = avg_pool2d(pixels, pixels.shape[-1] // SIZE)
    images = (images - images.mean()) / images.std()
    labels = torch.tensor(data.train_labels, dtype=torch.int64)

    order = np.random.default_rng(0).permutation(len(labels))
    val, train = np.split(order, [round(VALIDATION_FRACTION * len(labels))])
    return {
        "train": Augmented(images[train], labels[train]),
        "val": TensorDataset(images[val], labels[val]),
        "test": TensorDataset(images[val], labels[val]),
    }
