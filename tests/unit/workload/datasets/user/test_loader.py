"""Tests for the caching and validation of custom datasets."""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

from testbed.usercode.errors import UserCodeError
from testbed.workload.datasets.base import DatasetError, Modality
from testbed.workload.datasets.registry import get_dataset_info, install_dataset, load_dataset
from testbed.workload.datasets.user.validation import check_arrays
from testbed.workload.partition.class_counts import check_metric

LOADER_SOURCE = """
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
def loader_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "loader.py").write_text(LOADER_SOURCE)
    return tmp_path / "loader.py"


def run_python(code: str, name: str) -> subprocess.CompletedProcess[str]:
    """Run code in a subprocess with the dataset registry imported."""
    script = f"import sys; from testbed.workload.datasets.registry import *; {code}"
    root = Path(__file__).parents[5]
    return subprocess.run([sys.executable, "-c", script, name], check=True, cwd=root, capture_output=True, text=True)


def test_loader_is_cached_until_rebuild(loader_file: Path) -> None:
    name = f"{loader_file}:load"
    info, data = get_dataset_info(name), load_dataset(name)
    assert (info.kind, info.shape, info.num_classes, info.num_samples) == (Modality.IMAGE, (1, 2, 2), 2, 6)
    assert (info.min_class_size, info.num_groups, info.check()) == (2, 2, "")
    assert data.train_groups is not None and data.train_groups.tolist() == [1, 0, 1, 1, 0, 1]
    assert (data.scale, data.mean, data.std) == (255, (0.5,), (0.5,))  # half black, half white
    run_python(f"{load_dataset.__name__}(sys.argv[1])", name)
    assert (loader_file.parent / "calls").read_text() == "x"
    install_dataset(name)
    assert (loader_file.parent / "calls").read_text() == "xx"


def test_concurrent_lookups_call_loader_once(loader_file: Path) -> None:
    with ThreadPoolExecutor(8) as pool:
        assert {info.num_samples for info in pool.map(get_dataset_info, [f"{loader_file}:load"] * 8)} == {6}
    assert (loader_file.parent / "calls").read_text() == "x"


def test_source_change_invalidates_cache(loader_file: Path) -> None:
    get_dataset_info(f"{loader_file}:load")
    loader_file.write_text(LOADER_SOURCE.replace("(6, 2, 2)", "(6, 3, 2)"))
    result = run_python(f"print({get_dataset_info.__name__}(sys.argv[1]).shape)", f"{loader_file}:load")
    assert result.stdout == "(1, 3, 2)\n"


def test_reports_corrupt_array(loader_file: Path) -> None:
    load_dataset(f"{loader_file}:load")
    (path,) = (loader_file.parent / "cache").rglob("train_inputs.npy")
    path.write_bytes(path.read_bytes()[:-1])
    message = f"{path} is corrupt; get it with: testbed data get {loader_file}:load"
    assert get_dataset_info(f"{loader_file}:load").check() == message
    with pytest.raises(DatasetError, match=re.escape(message)):
        load_dataset(f"{loader_file}:load")


def test_loader_error_includes_line_number(loader_file: Path) -> None:
    message = f"{loader_file}:14: calling fails failed with ZeroDivisionError: division by zero"
    with pytest.raises(UserCodeError, match=re.escape(message)):
        get_dataset_info(f"{loader_file}:fails")


def make_images(**overrides: Any) -> dict[str, Any]:
    """Return arrays for eight images in two classes. An override of None removes the key."""
    images, labels = np.zeros((8, 3, 5, 5), np.uint8), np.arange(8) % 2
    defaults = {"train_inputs": images, "train_labels": labels, "test_inputs": images[:2], "test_labels": labels[:2]}
    return {name: array for name, array in {**defaults, **overrides}.items() if array is not None}


def make_splits(inputs: Any, labels: Any) -> dict[str, Any]:
    return {"train_inputs": inputs, "train_labels": labels, "test_inputs": inputs, "test_labels": labels}


@pytest.mark.parametrize("dtype", [object, "string", "category", "string[pyarrow]"])
def test_accepts_pandas_string_groups(dtype: Any) -> None:
    groups = pd.Series(["bob", "ann", "ann", "bob", "eve", "ann", "ann", "ann"], dtype=dtype)
    arrays, metadata = check_arrays(make_images(train_groups=groups))
    assert metadata.num_groups == 3 and arrays["train_groups"].tolist() == [1, 0, 0, 1, 2, 0, 0, 0]


@pytest.mark.parametrize(
    ("groups", "message"),
    [
        (["ann", None] * 4, "train_groups contains NoneType, str; expected only strings or only numbers, with no"),
        (["ann", np.nan] * 4, "train_groups contains float, str; expected only strings"),
        ([1.0, 2.0, np.nan, 3.0] * 2, "train_groups[2] is NaN; assign the sample to a group"),
    ],
)
def test_rejects_missing_groups(groups: list[Any], message: str) -> None:
    dtype = object if "ann" in groups else None
    with pytest.raises(ValueError, match=re.escape(message)):
        check_arrays(make_images(train_groups=np.array(groups, dtype=dtype)))


def test_float_labels_imply_regression(tmp_path: Path) -> None:
    (tmp_path / "table.py").write_text(
        "import io\nimport numpy as np\n\n\ndef load(kind=float):\n"
        "    table = np.loadtxt(io.StringIO('1.5 0\\n2.5 1\\n3.5 1'))\n"
        "    x, y = table[:, :1], table[:, 1].astype(kind)\n"
        "    return dict(train_inputs=x, train_labels=y, test_inputs=x, test_labels=y)\n\n\n"
        "def classes():\n    return load(int)\n"
    )
    assert "labels.astype(int) for classification" in check_metric(f"{tmp_path}/table.py:load", "accuracy")
    assert check_metric(f"{tmp_path}/table.py:load", "loss") == ""
    assert check_metric(f"{tmp_path}/table.py:classes", "accuracy") == ""


FEATURES = np.ones((8, 4))
WITH_NAN = np.where(np.arange(32).reshape(8, 4) == 9, np.nan, 1.0)


@pytest.mark.parametrize(
    ("result", "message"),
    [
        (
            [1, 2],
            "returns an object of type list; "
            "expected a dict with keys train_inputs, train_labels, test_inputs, test_labels",
        ),
        (make_images(test_labels=None), "missing test_labels; expected a dict with keys"),
        (make_images(valid_inputs=[1]), "unexpected valid_inputs; expected a dict with keys"),
        (make_images(train_labels=np.zeros(7, int)), "train_inputs has 8 samples but train_labels has 7"),
        (make_images(train_groups=[1] * 9), "train_inputs has 8 samples but train_groups has 9"),
        (make_images(test_inputs=np.zeros((2, 5, 5), np.uint8)), "but test_inputs is 2 x 5 x 5 (uint8)"),
        (make_images(train_labels=np.arange(8) % 2 - 1), "train_labels contains -1; use consecutive class indices"),
        (make_images(train_labels=np.arange(8) % 2 * 2), "train_labels contains 2 but not 1; use consecutive class"),
        (make_images(test_labels=[0, 2]), "test label 2 is not in train_labels; drop its samples"),
        (make_images(train_labels=np.eye(8, 2)), "train_labels is 8 x 2 (float64) but test_labels is 2 (int64)"),
        (make_splits(np.zeros((8, 32, 32, 3), np.uint8), np.arange(8)), "put channels first: transpose(0, 3, 1, 2)"),
        (
            make_splits(np.zeros((8, 9, 1, 5, 5), np.uint8), np.arange(8)),
            "is 8 x 9 x 1 x 5 x 5 (uint8); expected uint8",
        ),
        (
            make_splits(np.zeros((8, 25), np.uint8), np.arange(8)),
            "train_inputs is 8 x 25 (uint8); expected uint8 images",
        ),
        (make_splits(FEATURES, np.arange(8)[:, None]), "expected one label per sample, use ravel()"),
        (
            make_splits(WITH_NAN, np.arange(8)),
            "train_inputs[2] contains NaN, infinity or a value beyond 1e30; drop or impute it",
        ),
        (make_splits(FEATURES, np.full(8, np.inf)), "train_labels[0] contains NaN, infinity"),
        (make_splits([[1, 2], [3]], [0, 1]), "all samples must have the same shape"),
        (make_splits(FEATURES.astype(str), np.arange(8)), "train_inputs has dtype <U32; expected numbers"),
        (make_splits(-np.ones((8, 4), int), -np.ones((8, 4), int)), "train_inputs contains -1; character IDs must be"),
        (make_splits(FEATURES[:0], np.arange(0)), "train_inputs is 0 x 4 (float64); expected at least one sample"),
        ({**make_images(train_groups=list("abababab")), "test_groups": ["a", "c"]}, "test group c is not in"),
    ],
)
def test_rejects_invalid_arrays(result: object, message: str) -> None:
    with pytest.raises(ValueError, match=re.escape(message)) as excinfo:
        check_arrays(result)
    assert "\n" not in str(excinfo.value)


@pytest.mark.parametrize(
    ("inputs", "labels", "kind", "shape", "classes"),
    [
        (np.zeros((8, 3, 5, 5), np.uint8), np.arange(8), Modality.IMAGE, (3, 5, 5), 8),
        (FEATURES, np.arange(8), Modality.TABLE, (4,), 8),
        (np.ones((8, 3, 5, 5)), np.arange(8), Modality.IMAGE, (3, 5, 5), 8),
        (FEATURES, np.arange(8.0), Modality.TABLE, (4,), 0),
        (np.arange(32).reshape(8, 4), np.arange(1, 33).reshape(8, 4), Modality.TEXT, (4,), 33),
    ],
)
def test_infers_metadata(
    inputs: np.ndarray, labels: np.ndarray, kind: Modality, shape: tuple[int, ...], classes: int
) -> None:
    arrays, metadata = check_arrays(make_splits(inputs, labels))
    assert (metadata.kind, metadata.shape, metadata.num_classes, metadata.num_samples) == (kind, shape, classes, 8)
    assert arrays["train_inputs"].dtype == (np.float32 if inputs.dtype.kind == "f" else np.uint8)


def test_per_channel_statistics() -> None:
    images = np.random.default_rng(0).integers(0, 256, (1500, 2, 4, 3), np.uint8)
    images[:, 1] //= 2
    _, metadata = check_arrays(make_splits(images, np.zeros(1500, int)))
    np.testing.assert_allclose(metadata.mean, (images / 255).mean(axis=(0, 2, 3)))
    np.testing.assert_allclose(metadata.std, (images / 255).std(axis=(0, 2, 3)))
