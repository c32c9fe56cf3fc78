"""A text as training data for language models: from 64 characters, predict the one that follows each.

The last tenth is for testing, cut into samples that share nothing. For training, a sample begins at every fourth
character, so an epoch shows the same text in 16 ways; of a text beyond two million characters, where fewer ways do, at
every later one. Samples are in the order of the text, so that `partition: contiguous` gives each worker a piece of it.
"""

from __future__ import annotations

import urllib.request
from pathlib import Path

import numpy as np

from testbed.workload.datasets.base import Array, Data
from testbed.workload.datasets.download import Origin

LENGTH = 64
"""characters of a sample; as many are predicted."""
STRIDE = 4
"""characters from the beginning of a training sample to that of the next."""
ENOUGH = 500_000
"""training samples, above which the stride grows, up to the length of a sample."""
TESTED = 10
"""One of so many characters is for testing."""

TINY = "https://raw.githubusercontent.com/karpathy/char-rnn/master/data/tinyshakespeare/input.txt"
LIMIT = 60.0
"""seconds without an answer."""


def characters(text: str) -> dict[str, Array]:
    """The arrays of `testbed.workload.datasets.base.Data`; characters are numbered in the order of their code points."""
    alphabet, numbers = np.unique(np.frombuffer(text.encode("utf-32-le"), np.uint32), return_inverse=True)
    numbers = numbers.astype(np.uint8 if len(alphabet) <= 256 else np.int32)
    trained = len(text) * (TESTED - 1) // TESTED
    if len(text) - trained <= LENGTH:
        raise ValueError(f"it has {len(text):,} characters; {TESTED * LENGTH + 1:,} are the least")
    stride = min(LENGTH, max(STRIDE, trained // ENOUGH))
    return _samples("train", numbers[:trained], stride) | _samples("test", numbers[trained:], LENGTH)


def _samples(part: str, numbers: Array, stride: int) -> dict[str, Array]:
    rows = np.lib.stride_tricks.sliding_window_view(numbers, LENGTH + 1)[::stride]
    return {f"{part}_inputs": rows[:, :-1], f"{part}_labels": rows[:, 1:]}


def read_characters(file: Path) -> dict[str, Array]:
    """The arrays of a text in UTF-8; ValueError if there is none."""
    try:
        return characters(file.read_text(encoding="utf-8"))
    except OSError as error:
        raise ValueError(f"it cannot be read ({error.strerror})") from None
    except UnicodeError:
        raise ValueError("it is not a text in UTF-8") from None


def tiny_shakespeare() -> Data:
    """A million characters of Shakespeare's plays, the usual text for small character models."""
    return Data(**TINY_SHAKESPEARE.arrays(), scale=1, mean=(0.0,), deviation=(1.0,))


def _fetch(folder: Path) -> Path:
    target = folder / "input.txt"
    try:
        with urllib.request.urlopen(TINY, timeout=LIMIT) as answer:
            target.write_bytes(answer.read())
    except OSError as error:
        raise ValueError(f"it could not be fetched ({error}); check the network") from None
    return target


TINY_SHAKESPEARE = Origin("tiny-shakespeare", "input.txt", TINY, _fetch, read_characters)
