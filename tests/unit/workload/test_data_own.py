"""A data set of the user's own: called once, told what it is, and refused in one sentence."""

from __future__ import annotations

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

from testbed.spec.user_code import CannotUse
from testbed.workload.datasets.base import DataMissing, Kind
from testbed.workload.datasets.registry import get, load, source
from testbed.workload.datasets.validation import check_arrays
from testbed.workload.partition.class_counts import metric_fault

MINE = """
import numpy as np
from pathlib import Path

def load():
    with (Path(__file__).parent / "calls").open("a") as file:
        file.write("x")
    images = np.zeros((6, 2, 2), np.uint8)
    images[:3] = 255
    return {"train_inputs": images, "train_labels": np.array([0, 1, 0, 1, 0, 0]), "train_groups": list("babbab"),
            "test_inputs": images[:1], "test_labels": [1]}

def fails():
    return 1 / 0
"""


@pytest.fixture(autouse=True)
def mine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "mine.py").write_text(MINE)
    return tmp_path / "mine.py"


def elsewhere(code: str, name: str) -> subprocess.CompletedProcess[str]:
    """Run it in another process."""
    whole = f"import sys; from testbed.workload.datasets.registry import load, source; {code}"
    root = Path(__file__).parents[3]
    return subprocess.run([sys.executable, "-c", whole, name], check=True, cwd=root, capture_output=True, text=True)


def test_a_function_is_called_once_and_again_when_asked(mine: Path) -> None:
    name = f"{mine}:load"
    found, data = source(name), load(name)
    assert (found.kind, found.shape, found.classes, found.samples) == (Kind.IMAGE, (1, 2, 2), 2, 6)
    assert (found.rarest, found.groups, found.missing()) == (2, 2, "")
    assert data.train_groups is not None and data.train_groups.tolist() == [1, 0, 1, 1, 0, 1]
    assert (data.scale, data.mean, data.deviation) == (255, (0.5,), (0.5,))  # half black, half white
    elsewhere("load(sys.argv[1])", name)
    assert (mine.parent / "calls").read_text() == "x"
    get(name)
    assert (mine.parent / "calls").read_text() == "xx"


def test_many_at_once_call_it_once(mine: Path) -> None:
    with ThreadPoolExecutor(8) as pool:
        assert {found.samples for found in pool.map(source, [f"{mine}:load"] * 8)} == {6}
    assert (mine.parent / "calls").read_text() == "x"


def test_a_changed_file_is_called_again(mine: Path) -> None:
    source(f"{mine}:load")
    mine.write_text(MINE.replace("(6, 2, 2)", "(6, 3, 2)"))
    done = elsewhere("print(source(sys.argv[1]).shape)", f"{mine}:load")
    assert done.stdout == "(1, 3, 2)\n"


def test_a_damaged_array_names_itself_and_the_remedy(mine: Path) -> None:
    load(f"{mine}:load")
    (damaged,) = (mine.parent / "cache").rglob("train_inputs.npy")
    damaged.write_bytes(damaged.read_bytes()[:-1])
    told = f"{damaged} is damaged; get it with: testbed data get {mine}:load"
    assert source(f"{mine}:load").missing() == told
    with pytest.raises(DataMissing, match=re.escape(told)):
        load(f"{mine}:load")


def test_a_function_that_fails_is_named_with_its_line(mine: Path) -> None:
    told = f"{mine}:14: calling fails fails with ZeroDivisionError: division by zero; correct it"
    with pytest.raises(CannotUse, match=re.escape(told)):
        source(f"{mine}:fails")


def given(**changed: Any) -> dict[str, Any]:
    """Eight images in two classes, changed."""
    images, labels = np.zeros((8, 3, 5, 5), np.uint8), np.arange(8) % 2
    whole = {"train_inputs": images, "train_labels": labels, "test_inputs": images[:2], "test_labels": labels[:2]}
    return {name: part for name, part in {**whole, **changed}.items() if part is not None}


def both(inputs: Any, labels: Any) -> dict[str, Any]:
    return {"train_inputs": inputs, "train_labels": labels, "test_inputs": inputs, "test_labels": labels}


@pytest.mark.parametrize("kind", [object, "string", "category", "string[pyarrow]"])
def test_people_have_names_as_pandas_keeps_them(kind: Any) -> None:
    people = pd.Series(["bob", "ann", "ann", "bob", "eve", "ann", "ann", "ann"], dtype=kind)
    arrays, facts = check_arrays(given(train_groups=people))
    assert facts.groups == 3 and arrays["train_groups"].tolist() == [1, 0, 0, 1, 2, 0, 0, 0]


@pytest.mark.parametrize(
    ("people", "words"),
    [
        (["ann", None] * 4, "train_groups holds NoneType, str; give names, or numbers, without gaps"),
        (["ann", np.nan] * 4, "train_groups holds float, str; give names"),
        ([1.0, 2.0, np.nan, 3.0] * 2, "train_groups[2] is NaN; give that sample a group"),
    ],
)
def test_nobody_is_no_person(people: list[Any], words: str) -> None:
    kind = object if "ann" in people else None
    with pytest.raises(ValueError, match=re.escape(words)):
        check_arrays(given(train_groups=np.array(people, dtype=kind)))


def test_labels_from_a_text_file_are_quantities_until_they_are_whole(tmp_path: Path) -> None:
    (tmp_path / "table.py").write_text(
        "import io\nimport numpy as np\n\n\ndef load(kind=float):\n"
        "    table = np.loadtxt(io.StringIO('1.5 0\\n2.5 1\\n3.5 1'))\n"
        "    x, y = table[:, :1], table[:, 1].astype(kind)\n"
        "    return dict(train_inputs=x, train_labels=y, test_inputs=x, test_labels=y)\n\n\n"
        "def classes():\n    return load(int)\n"
    )
    assert "labels.astype(int) to get classes" in metric_fault(f"{tmp_path}/table.py:load", "accuracy")
    assert metric_fault(f"{tmp_path}/table.py:load", "loss") == ""
    assert metric_fault(f"{tmp_path}/table.py:classes", "accuracy") == ""


FEATURES = np.ones((8, 4))
HOLE = np.where(np.arange(32).reshape(8, 4) == 9, np.nan, 1.0)


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        (
            [1, 2],
            "returns an object of the type list, not a dict; "
            "return a dict of train_inputs, train_labels, test_inputs, test_labels",
        ),
        (given(test_labels=None), "returns no test_labels; return a dict of"),
        (given(valid_inputs=[1]), "returns unknown valid_inputs; return a dict of"),
        (given(train_labels=np.zeros(7, int)), "train_inputs has 8 samples and train_labels 7; give one for each"),
        (given(train_groups=[1] * 9), "train_inputs has 8 samples and train_groups 9; give one for each"),
        (given(test_inputs=np.zeros((2, 5, 5), np.uint8)), "test_inputs 2 x 5 x 5 of uint8; make them match"),
        (given(train_labels=np.arange(8) % 2 - 1), "train_labels holds -1; number the classes from 0"),
        (given(train_labels=np.arange(8) % 2 * 2), "train_labels holds 2, but no 1; number the classes from 0"),
        (given(test_labels=[0, 2]), "test_labels holds 2, which is not in train_labels; leave out such samples"),
        (given(train_labels=np.eye(8, 2)), "8 x 2 of float64; give one label for each sample: argmax(1)"),
        (both(np.zeros((8, 32, 32, 3), np.uint8), np.arange(8)), "put channels in front: images.transpose(0, 3, 1, 2)"),
        (both(np.zeros((8, 9, 1, 5, 5), np.uint8), np.arange(8)), "is 8 x 9 x 1 x 5 x 5 of uint8; give images"),
        (both(np.zeros((8, 25), np.uint8), np.arange(8)), "train_inputs is 8 x 25 of uint8; give images as uint8"),
        (both(np.ones((8, 5, 5)), np.arange(8)), "give features as samples x features, or images as uint8"),
        (both(HOLE, np.arange(8)), "train_inputs[2] holds NaN, infinity or a value beyond 1e30; "
         "leave out that sample, or fill in the value"),
        (both(FEATURES, np.full(8, np.inf)), "train_labels[0] holds NaN, infinity"),
        (both([[1, 2], [3]], [0, 1]), "give samples of equal size"),
        (both(FEATURES.astype(str), np.arange(8)), "train_inputs holds <U32; give numbers"),
        (both(-np.ones((8, 4), int), -np.ones((8, 4), int)), "train_inputs holds -1; number the characters from 0"),
        (both(FEATURES[:0], np.arange(0)), "train_inputs is 0 x 4 of float64; give one sample or more"),
        ({**given(train_groups=list("abababab")), "test_groups": ["a", "c"]}, "test_groups has c, which is not in"),
    ],
)  # fmt: skip
def test_what_is_wrong_is_said_with_the_remedy(wrong: object, words: str) -> None:
    with pytest.raises(ValueError, match=re.escape(words)) as fault:
        check_arrays(wrong)
    assert "\n" not in str(fault.value)


@pytest.mark.parametrize(
    ("inputs", "labels", "kind", "shape", "classes"),
    [
        (np.zeros((8, 3, 5, 5), np.uint8), np.arange(8), Kind.IMAGE, (3, 5, 5), 8),
        (FEATURES, np.arange(8), Kind.TABLE, (4,), 8),
        (FEATURES, np.arange(8.0), Kind.TABLE, (4,), 0),
        (np.arange(32).reshape(8, 4), np.arange(1, 33).reshape(8, 4), Kind.TEXT, (4,), 33),
    ],
)
def test_arrays_tell_what_they_are(
    inputs: np.ndarray, labels: np.ndarray, kind: Kind, shape: tuple[int, ...], classes: int
) -> None:
    arrays, facts = check_arrays(both(inputs, labels))
    assert (facts.kind, facts.shape, facts.classes, facts.samples) == (kind, shape, classes, 8)
    assert arrays["train_inputs"].dtype == (np.float32 if kind is Kind.TABLE else np.uint8)


def test_brightness_is_that_of_each_channel() -> None:
    images = np.random.default_rng(0).integers(0, 256, (1500, 2, 4, 3), np.uint8)
    images[:, 1] //= 2
    _, facts = check_arrays(both(images, np.zeros(1500, int)))
    np.testing.assert_allclose(facts.mean, (images / 255).mean(axis=(0, 2, 3)))
    np.testing.assert_allclose(facts.deviation, (images / 255).std(axis=(0, 2, 3)))
