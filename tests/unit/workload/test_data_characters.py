"""Texts as samples of 64 characters, worked out by hand, and the real one where it is installed."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from testbed.spec.run import Workload
from testbed.workload.datasets.base import Data, DataMissing, Kind
from testbed.workload.datasets.char_lm import characters
from testbed.workload.datasets.registry import DATASETS, data_fault, get, load, source
from testbed.workload.partition.shards import worker_parts
from testbed.workload.validation import held_out, with_fewer_texts, with_test_samples

TEXT = "".join(chr(ord("a") + (number * number) % 23) for number in range(1000))


def test_samples_begin_at_every_fourth_character_and_the_last_tenth_is_for_testing() -> None:
    arrays = characters(TEXT)
    # 900 characters leave room for windows of 65 at 0, 4, ..., 832; 100 characters for one.
    assert arrays["train_inputs"].shape == arrays["train_labels"].shape == (209, 64)
    assert arrays["test_inputs"].shape == arrays["test_labels"].shape == (1, 64)
    alphabet = "".join(sorted(set(TEXT)))
    for part, number, first in (("train", 0, 0), ("train", 208, 832), ("test", 0, 900)):
        read = "".join(alphabet[place] for place in arrays[f"{part}_inputs"][number])
        following = "".join(alphabet[place] for place in arrays[f"{part}_labels"][number])
        assert (read, following) == (TEXT[first : first + 64], TEXT[first + 1 : first + 65])


def test_a_text_needs_one_sample_for_testing() -> None:
    assert len(characters("ab" * 320 + "a")["test_inputs"]) == 1  # the last 65 of 641 characters
    with pytest.raises(ValueError, match="it has 640 characters; 641 are the least"):
        characters("ab" * 320)


def test_another_text_is_not_taken_for_the_original(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "mine.txt").write_text(TEXT)
    with pytest.raises(DataMissing, match="it holds 209 training samples, not 250,948; get input"):
        get("tiny-shakespeare", tmp_path / "mine.txt")
    (tmp_path / "mine.txt").write_bytes(b"\xff" * 1000)
    with pytest.raises(DataMissing, match="it is not a text"):
        get("tiny-shakespeare", tmp_path / "mine.txt")


def test_the_real_text_is_as_published_and_each_worker_has_a_quarter() -> None:
    if missing := DATASETS["tiny-shakespeare"].missing():
        pytest.skip(missing)
    data = load("tiny-shakespeare")
    # 1,115,394 characters, 65 different ones; (1,003,854 - 65) / 4 + 1 samples for training.
    assert (*data.train_inputs.shape, int(data.train_inputs.max()) + 1) == (250_948, 64, 65)
    assert data.test_inputs.shape == (111_539 // 64, 64)
    workload = Workload("tiny-shakespeare", "transformer", 32, 0.1, partition="contiguous")
    parts = worker_parts(workload, data, range(4), seed=1)
    assert [(part[0], part[-1], len(part)) for part in parts] == [
        (quarter * 62_737, quarter * 62_737 + 62_736, 62_737) for quarter in range(4)
    ]
    assert all(np.all(np.diff(part) == 1) for part in parts)


def test_a_text_of_the_users_own_is_read_again_when_it_changes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    name = f"{tmp_path}/mine.txt:characters"
    for text, samples, classes in ((TEXT, 209, 12), ("é" + "ab" * 350, 142, 3)):
        (tmp_path / "mine.txt").write_text(text, encoding="utf-8")
        found = source(name)
        assert (found.kind, found.shape, found.samples, found.classes) == (Kind.TEXT, (64,), samples, classes)
        assert load(name).train_inputs.shape == (samples, 64)


@pytest.mark.parametrize(
    ("file", "reading", "words"),
    [
        ("mine.txt", "words", "a text is read as characters; write"),
        ("none.txt", "characters", "it cannot be read (No such file or directory); name another text"),
        ("short.txt", "characters", "it has 5 characters; 641 are the least; name another text"),
        ("bytes.txt", "characters", "it is not a text in UTF-8; name another text"),
    ],
)
def test_a_wrong_text_is_refused_in_a_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, file: str, reading: str, words: str
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "mine.txt").write_text(TEXT)
    (tmp_path / "short.txt").write_text("short")
    (tmp_path / "bytes.txt").write_bytes(b"\xff" * 1000)
    fault = data_fault(f"{tmp_path}/{file}:{reading}")
    assert fault.startswith(f"{tmp_path}/{file}") and words in fault and "\n" not in fault


def test_a_long_text_has_fewer_ways() -> None:
    arrays = characters("ab" * 5_000_000)  # 9,000,000 for training: a sample at every 18th
    assert len(arrays["train_inputs"]) == (9_000_000 - 65) // 18 + 1


def test_a_trial_holds_out_one_stretch_of_a_text_and_looks_at_some_of_it() -> None:
    """Windows overlap their neighbours, so scattered ones would be known from training."""
    data = Data(**characters("ab" * 100_000))
    trial = Workload("x", "transformer", 32, 0.1, validation=0.1)
    held = held_out(trial, data, 1001)
    assert len(held) == round(0.1 * len(data.train_inputs)) and np.all(np.diff(held) == 1)
    judged = with_fewer_texts(with_test_samples(data, held))
    assert len(held) > 1000 == len(judged.test_inputs) == len(judged.test_labels)


def test_the_text_is_fetched_from_its_address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("testbed.workload.datasets.char_lm.TINY", (tmp_path / "there.txt").as_uri())
    with pytest.raises(DataMissing, match=r"could not be fetched .* check the network, or get input"):
        get("tiny-shakespeare")
    (tmp_path / "there.txt").write_text("ab" * 557_697)  # as long as the original
    get("tiny-shakespeare")
    assert load("tiny-shakespeare").train_inputs.shape == (250_948, 64)
