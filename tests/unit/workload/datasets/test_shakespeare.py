"""Tests for the per-speaker Shakespeare dataset."""

import hashlib
import zipfile
from pathlib import Path

import numpy as np
import pytest

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.registry import DATASETS, load_dataset
from testbed.workload.datasets.shakespeare import ALPHABET, encode_windows, group_by_speaker, read_plays

PLAY = """# A Play

## ACT I

_Enter ANN and BOB, with
others_

**ANN**\x20\x20
Who's there?\x20\x20
_\\[Aside]_\x20\x20
Nobody,\\--I think\N{EM DASH}so.

**BOB**\x20\x20
I.

*Exit BOB*

**ANN**
Well  then!
"""


def decode(ids: Array) -> str:
    return np.frombuffer(ALPHABET.encode(), np.uint8)[ids].tobytes().decode()


def test_joins_speeches_and_strips_stage_directions() -> None:
    assert group_by_speaker(PLAY) == {"ANN": "Who's there?\nNobody,--I think--so.\nWell then!\n", "BOB": "I.\n"}


def test_holds_out_last_fifth_and_drops_minor_speakers(tmp_path: Path, monkeypatch) -> None:
    lengths = {"ANN": 81 * 10 + 80, "BOB": 81 * 2 - 1, "CAT": 81 * 2}  # BOB has only one sample
    letters = "abcdefghijklmnopqrstuvwxyz" * 40
    # each size includes the newline
    play = "".join(f"**{speaker}**  \n{letters[: size - 1]}\n\n" for speaker, size in lengths.items())
    with zipfile.ZipFile(tmp_path / "x.whl", "w") as archive:
        archive.writestr("x/plays/comedies/one.md", play)
        archive.writestr("README.md", play)
    with pytest.raises(ValueError, match="checksum mismatch"):
        read_plays(tmp_path / "x.whl")
    monkeypatch.setattr("testbed.workload.datasets.shakespeare.SHA256", hashlib.sha256(play.encode()).hexdigest())
    data = read_plays(tmp_path / "x.whl")
    assert data["train_groups"].tolist() == [0] * 8 + [1]
    assert data["test_groups"].tolist() == [0] * 2 + [1]
    assert decode(data["train_inputs"][1]) == letters[81:161]
    assert decode(data["train_labels"][1]) == letters[82:162]
    assert decode(data["test_labels"][0]) == letters[81 * 8 + 1 : 81 * 9]


def test_window_length() -> None:
    assert encode_windows("a" * 161).shape == (1, 81)


def test_installed_dataset_matches_metadata() -> None:
    info = DATASETS["shakespeare"]
    if missing := info.check():
        pytest.skip(missing)
    data = load_dataset("shakespeare")
    assert (*data.train_inputs.shape, len(ALPHABET)) == (info.num_samples, *info.shape, info.num_classes)
    assert data.train_groups is not None and data.test_groups is not None
    for groups in (data.train_groups, data.test_groups):
        assert np.array_equal(np.unique(groups), np.arange(info.num_groups))
    assert np.array_equal(data.train_inputs[:, 1:], data.train_labels[:, :-1])
    text = decode(data.train_labels)
    assert "To be, or not to be: that is the question:\nWhether 'tis nobler" in text
    assert "Exeunt" not in text and "_" not in text
