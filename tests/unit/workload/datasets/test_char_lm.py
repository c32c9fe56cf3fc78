"""Tests for character-level text datasets."""

import hashlib
from pathlib import Path

import numpy as np
import pytest

from testbed.spec.run import Workload
from testbed.workload.datasets.base import Dataset, DatasetError, Modality
from testbed.workload.datasets.char_lm import encode_text
from testbed.workload.datasets.registry import (
    DATASETS,
    check_custom_dataset,
    get_dataset_info,
    install_dataset,
    load_dataset,
)
from testbed.workload.partition.shards import partition_dataset
from testbed.workload.validation import replace_test_set, select_validation, subsample_test_set

TEXT = "".join(chr(ord("a") + (index * index) % 23) for index in range(1000))


def test_window_stride_and_test_split() -> None:
    arrays = encode_text(TEXT)
    # 900 training characters fit windows of 65 at 0, 4, ..., 832; 100 test characters fit one.
    assert arrays["train_inputs"].shape == arrays["train_labels"].shape == (209, 64)
    assert arrays["test_inputs"].shape == arrays["test_labels"].shape == (1, 64)
    alphabet = "".join(sorted(set(TEXT)))
    for split, index, start in (("train", 0, 0), ("train", 208, 832), ("test", 0, 900)):
        inputs = "".join(alphabet[token] for token in arrays[f"{split}_inputs"][index])
        targets = "".join(alphabet[token] for token in arrays[f"{split}_labels"][index])
        assert (inputs, targets) == (TEXT[start : start + 64], TEXT[start + 1 : start + 65])


def test_rejects_short_text() -> None:
    assert len(encode_text("ab" * 320 + "a")["test_inputs"]) == 1  # the last 65 of 641 characters
    with pytest.raises(ValueError, match="expected at least 641 characters, got 640"):
        encode_text("ab" * 320)


def test_install_rejects_wrong_text(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "corpus.txt").write_text("ab" * 557_697)  # same length as the original
    with pytest.raises(DatasetError, match=r"checksum mismatch\); get input"):
        install_dataset("tiny-shakespeare", tmp_path / "corpus.txt")
    (tmp_path / "corpus.txt").write_bytes(b"\xff" * 1000)
    with pytest.raises(DatasetError, match="not valid UTF-8"):
        install_dataset("tiny-shakespeare", tmp_path / "corpus.txt")


def test_tiny_shakespeare_size_and_contiguous_partition() -> None:
    if missing := DATASETS["tiny-shakespeare"].check():
        pytest.skip(missing)
    data = load_dataset("tiny-shakespeare")
    # 1,115,394 characters and a vocabulary of 65 give (1,003,854 - 65) // 4 + 1 training samples.
    assert (*data.train_inputs.shape, int(data.train_inputs.max()) + 1) == (250_948, 64, 65)
    assert data.test_inputs.shape == (111_539 // 64, 64)
    workload = Workload("tiny-shakespeare", "transformer", 32, 0.1, partition="contiguous")
    parts = partition_dataset(workload, data, range(4), seed=1)
    assert [(split[0], split[-1], len(split)) for split in parts] == [
        (quarter * 62_737, quarter * 62_737 + 62_736, 62_737) for quarter in range(4)
    ]
    assert all(np.all(np.diff(split) == 1) for split in parts)


def test_custom_text_is_reloaded_on_change(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    name = f"{tmp_path}/corpus.txt:characters"
    for text, samples, classes in ((TEXT, 209, 12), ("é" + "ab" * 350, 142, 3)):
        (tmp_path / "corpus.txt").write_text(text, encoding="utf-8")
        info = get_dataset_info(name)
        assert (info.kind, info.shape, info.num_samples, info.num_classes) == (Modality.TEXT, (64,), samples, classes)
        assert load_dataset(name).train_inputs.shape == (samples, 64)


@pytest.mark.parametrize(
    ("file", "tokeniser", "message"),
    [
        ("corpus.txt", "words", "if the file is a text rather than a table, use"),
        ("none.txt", "characters", "cannot be read (No such file or directory); use another text file"),
        ("short.txt", "characters", "expected at least 641 characters, got 5; use another text file"),
        ("bytes.txt", "characters", "not valid UTF-8; use another text file"),
    ],
)
def test_rejects_invalid_custom_text(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, file: str, tokeniser: str, message: str
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "corpus.txt").write_text(TEXT)
    (tmp_path / "short.txt").write_text("short")
    (tmp_path / "bytes.txt").write_bytes(b"\xff" * 1000)
    error = check_custom_dataset(f"{tmp_path}/{file}:{tokeniser}")
    assert error.startswith(f"{tmp_path}/{file}") and message in error and "\n" not in error


def test_stride_grows_for_long_text() -> None:
    arrays = encode_text("ab" * 5_000_000)  # 9,000,000 training characters give a stride of 18
    assert len(arrays["train_inputs"]) == (9_000_000 - 65) // 18 + 1


def test_validation_split_is_contiguous_and_subsampled() -> None:
    """Adjacent windows overlap, so a scattered split would leak training data."""
    data = Dataset(**encode_text("ab" * 100_000))
    trial = Workload("x", "transformer", 32, 0.1, validation=0.1)
    indices = select_validation(trial, data, 1001)
    assert len(indices) == round(0.1 * len(data.train_inputs)) and np.all(np.diff(indices) == 1)
    subset = subsample_test_set(replace_test_set(data, indices))
    assert len(indices) > 1000 == len(subset.test_inputs) == len(subset.test_labels)


def test_download(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("testbed.workload.datasets.char_lm.TINY_SHAKESPEARE_URL", (tmp_path / "remote.txt").as_uri())
    with pytest.raises(DatasetError, match=r"download failed .* check the network, or download input"):
        install_dataset("tiny-shakespeare")
    text = "a\n" * 557_697  # same length as the original
    (tmp_path / "remote.txt").write_text(text)
    with pytest.raises(DatasetError, match="has SHA-256"):
        install_dataset("tiny-shakespeare")
    monkeypatch.setattr("testbed.workload.datasets.char_lm.SHA256", hashlib.sha256(text.encode()).hexdigest())
    install_dataset("tiny-shakespeare")
    assert load_dataset("tiny-shakespeare").train_inputs.shape == (250_948, 64)
    (tmp_path / "windows.txt").write_text(text, newline="\r\n")
    install_dataset("tiny-shakespeare", tmp_path / "windows.txt")
