"""Character-level language modelling datasets: next-character prediction on sequences of 64.

The last 10% of the text forms the test set, in non-overlapping windows. Training windows have a stride of 4, so an
epoch covers each character 16 times. The stride increases for texts beyond two million characters. Samples are kept in
text order, so `partition: contiguous` gives each worker a contiguous passage.
"""

from pathlib import Path
from typing import Any

import numpy as np

from testbed.system.downloads.files import DownloadError, download_file
from testbed.system.downloads.progress import show_progress
from testbed.workload.datasets.archive import verify_checksum
from testbed.workload.datasets.base import Array, Dataset
from testbed.workload.datasets.download import DatasetInstaller

SEQ_LEN = 64
"""Characters per sample."""
MIN_STRIDE = 4
"""Minimum offset between consecutive training windows."""
TARGET_SAMPLES = 500_000
"""Number of training samples above which the stride increases, up to the sequence length."""
TEST_DIVISOR = 10
"""Ratio of the text length to the length of its test split."""

TINY_SHAKESPEARE_URL = "https://raw.githubusercontent.com/karpathy/char-rnn/master/data/tinyshakespeare/input.txt"
SHA256 = "86c4e6aa9db7c042ec79f339dcb96d42b0075e16b8fc2e86bf0ca57e2dc565ed"
DOWNLOAD_TIMEOUT = 60.0
"""Maximum seconds to wait for the server to respond."""


def encode_text(text: str) -> dict[str, Array]:
    """Convert a text to `Dataset` arrays. Character IDs are assigned in code point order."""
    vocab, ids = np.unique(np.frombuffer(text.encode("utf-32-le"), np.uint32), return_inverse=True)
    ids = ids.astype(np.uint8 if len(vocab) <= 256 else np.int32)
    train_size = len(text) * (TEST_DIVISOR - 1) // TEST_DIVISOR
    if len(text) - train_size <= SEQ_LEN:
        raise ValueError(f"expected at least {TEST_DIVISOR * SEQ_LEN + 1:,} characters, got {len(text):,}")
    stride = min(SEQ_LEN, max(MIN_STRIDE, train_size // TARGET_SAMPLES))
    return _build_split("train", ids[:train_size], stride) | _build_split("test", ids[train_size:], SEQ_LEN)


def _build_split(split: str, ids: Array, stride: int) -> dict[str, Array]:
    windows = np.lib.stride_tricks.sliding_window_view(ids, SEQ_LEN + 1)[::stride]
    return {f"{split}_inputs": windows[:, :-1], f"{split}_labels": windows[:, 1:]}


def read_characters(file: Path) -> dict[str, Array]:
    """Read a text file into `Dataset` arrays.

    Raises:
        ValueError: If the file is unreadable, too short or not UTF-8.
    """
    return encode_text(_read_text(file))


def _read_text(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8")
    except OSError as error:
        raise ValueError(f"cannot be read ({error.strerror})") from None
    except UnicodeError:
        raise ValueError("not valid UTF-8") from None


def load_tiny_shakespeare() -> Dataset:
    """Load Tiny Shakespeare, a standard corpus of one million characters for small language models."""
    arrays: dict[str, Any] = TINY_SHAKESPEARE.load()
    return Dataset(**arrays)


def _read_verified(file: Path) -> dict[str, Array]:
    text = _read_text(file)  # with the original line endings, even if Git has converted them
    verify_checksum("the text", text.encode(), "sha256", SHA256)
    return encode_text(text)


def _fetch(directory: Path) -> Path:
    target = directory / "input.txt"
    try:
        return download_file(TINY_SHAKESPEARE_URL, target, SHA256, DOWNLOAD_TIMEOUT, show_progress)
    except DownloadError as error:
        raise DownloadError(f"download failed ({error}); check the network") from None


TINY_SHAKESPEARE = DatasetInstaller("tiny-shakespeare", "input.txt", TINY_SHAKESPEARE_URL, _fetch, _read_verified)
