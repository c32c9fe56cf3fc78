"""The images of `fashion-mnist-small` at 20 x 20 pixels, on which LeNet-5 trains twice as fast as on 28 x 28."""

import numpy as np

from testbed import load_dataset

NUM_TRAIN, NUM_TEST = 12_000, 5_000


def load() -> dict[str, np.ndarray]:
    """Return the first images of Fashion-MNIST, resized by area averaging."""
    full = load_dataset("fashion-mnist")
    # Each of the 28 input pixels is split into 5 parts, and each of the 20 output pixels averages 7 of them.
    weights = np.eye(28, dtype=np.int32).repeat(5, axis=0).reshape(20, 7, 28).sum(axis=1)

    def resize(images: np.ndarray) -> np.ndarray:
        return ((weights @ images @ weights.T + 24) // 49).astype(np.uint8)[:, np.newaxis]

    return {
        "train_inputs": resize(full.train_inputs[:NUM_TRAIN]),
        "train_labels": full.train_labels[:NUM_TRAIN],
        "test_inputs": resize(full.test_inputs[:NUM_TEST]),
        "test_labels": full.test_labels[:NUM_TEST],
    }
