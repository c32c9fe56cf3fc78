"""Who says what: a small play by hand, and the real ones where they are installed."""

from __future__ import annotations

import zipfile
from pathlib import Path

import numpy as np
import pytest

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.registry import DATASETS, load
from testbed.workload.datasets.shakespeare import ALPHABET, lines_by_speaker, read_plays, windows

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


def text_of(numbers: Array) -> str:
    return np.frombuffer(ALPHABET.encode(), np.uint8)[numbers].tobytes().decode()


def test_speeches_are_joined_and_directions_left_out() -> None:
    assert lines_by_speaker(PLAY) == {"ANN": "Who's there?\nNobody,--I think--so.\nWell then!\n", "BOB": "I.\n"}


def test_the_last_fifth_is_for_testing_and_who_says_too_little_is_left_out(tmp_path: Path) -> None:
    said = {"ANN": 81 * 10 + 80, "BOB": 81 * 2 - 1, "CAT": 81 * 2}  # BOB has one sample only
    letters = "abcdefghijklmnopqrstuvwxyz" * 40
    play = "".join(f"**{who}**  \n{letters[: size - 1]}\n\n" for who, size in said.items())  # and the end of the line
    with zipfile.ZipFile(tmp_path / "x.whl", "w") as packed:
        packed.writestr("x/plays/comedies/one.md", play)
        packed.writestr("README.md", play)
    data = read_plays(tmp_path / "x.whl")
    assert data["train_groups"].tolist() == [0] * 8 + [1]
    assert data["test_groups"].tolist() == [0] * 2 + [1]
    assert text_of(data["train_inputs"][1]) == letters[81:161]
    assert text_of(data["train_labels"][1]) == letters[82:162]
    assert text_of(data["test_labels"][0]) == letters[81 * 8 + 1 : 81 * 9]


def test_a_window_holds_81_characters() -> None:
    assert windows("a" * 161).shape == (1, 81)


def test_the_real_plays_are_what_is_promised() -> None:
    source = DATASETS["shakespeare"]
    if missing := source.missing():
        pytest.skip(missing)
    data = load("shakespeare")
    assert (*data.train_inputs.shape, len(ALPHABET)) == (source.samples, *source.shape, source.classes)
    assert data.train_groups is not None and data.test_groups is not None
    for groups in (data.train_groups, data.test_groups):
        assert np.array_equal(np.unique(groups), np.arange(source.groups))
    assert np.array_equal(data.train_inputs[:, 1:], data.train_labels[:, :-1])
    everything = text_of(data.train_labels)
    assert "To be, or not to be: that is the question:\nWhether 'tis nobler" in everything
    assert "Exeunt" not in everything and "_" not in everything
