"""Tests for CSV and Parquet datasets."""

from __future__ import annotations

import re

import numpy as np
import pandas as pd
import pytest

from testbed.spec.parsing.diagnostics import SpecError
from testbed.workload.checks import list_workload_warnings
from testbed.workload.datasets.registry import get_dataset_digest, get_dataset_info, load_dataset
from testbed.workload.objective import Objective
from tests.support.custom_workload import SITES, make_run


@pytest.fixture(autouse=True)
def tables(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "sites").mkdir()
    for site, values in (("Oslo", np.arange(100.0, 140)), ("lima", np.arange(200.0, 210))):
        frame = pd.DataFrame({"x": values + 0.5, "outcome": np.where(values % 2, "ill", "well")})
        frame[frame.columns[:: 1 if site == "Oslo" else -1]].to_csv(tmp_path / "sites" / f"{site}.csv", index=False)


def read(tmp_path, network=None, **data):
    return make_run(tmp_path, network=network, data={"label": "outcome", **data}, model="softmax")


@pytest.mark.parametrize("files", ["sites", "sites/*.csv", {"oslo": "sites/Oslo.csv", "w2": "sites/lima.csv"}])
def test_files_stay_at_their_sites(tmp_path, files):
    run = read(tmp_path, SITES, files=files)
    objective = Objective.from_run(run)
    hundreds = [set(objective.reader.read_train(part)[0][:, 0] // 100) for part in objective.parts]
    assert dict(zip(run.network.workers, hundreds, strict=True)) == {"w1": {1}, "w2": {2}, "w3": {1}}
    assert sorted(map(len, objective.parts)) == [8, 16, 16] and not list_workload_warnings(run)
    data = objective.data
    assert get_dataset_info(run.workload.data).class_names == ("ill", "well")
    assert np.array_equal(data.train_labels, data.train_inputs[:, 0] % 2 < 1)


def test_unnamed_files_are_placed_in_order(tmp_path):
    run = read(tmp_path, {"preset": "star", "workers": 2, "links": {"rate": "1 Mbit/s", "rtt": "1 ms"}}, files="sites")
    assert list_workload_warnings(run)[0].endswith("Oslo on w1, lima on w2")


def test_new_or_edited_file_is_detected(tmp_path):
    digests = {get_dataset_digest(read(tmp_path, files="sites").workload.data)}
    for value in (1, 2):
        (tmp_path / "sites" / "pune.csv").write_text(f"x,outcome\n{value},ill\n")
        digests.add(get_dataset_digest(read(tmp_path, files="sites").workload.data))
    assert len(digests) == 3


def test_options(tmp_path):
    frame = pd.DataFrame({"id": list("abc"), "x": [1, None, 5], "colour": list("rgr"), "outcome": [1.5, 2.5, 3.5]})
    frame.to_parquet(tmp_path / "train.parquet")
    (tmp_path / "test.csv").write_text("\ufeffid;x;colour;outcome\nd;;g;7\n")
    run = read(tmp_path, files="train.parquet", test="test.csv", drop="id", one_hot=["colour"], missing="mean")
    data = load_dataset(run.workload.data)
    assert data.train_inputs.tolist() == [[1, 0, 1], [3, 1, 0], [5, 0, 1]] and data.test_inputs.tolist() == [[3, 1, 0]]
    assert data.train_labels.tolist() == [1.5, 2.5, 3.5]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("x,outcom\n1,0\n", '"outcome" is not a column; did you mean "outcom"?'),
        ("x,outcome\n1,0\nred,1\n", 'row 2: "red" in column "x" is not a finite number; correct it, or add "one_hot'),
        ("x,outcome\n1,0\n,1\n", 'row 2: column "x" has no value (incomplete rows: 1); add "missing: drop"'),
        ("x,outcome\n", "has no rows"),
        ("", "expected a table with a header row"),
        ("x,outcome\n1,2,3\n", "more fields than the header"),
        ("x,outcome\n" + "1,a\n" * 5, 'every label in "outcome" is a'),
    ],
)
def test_rejects_invalid_table(tmp_path, text, message):
    (tmp_path / "bad.csv").write_text(text)
    with pytest.raises(SpecError, match=re.escape(message)):
        read(tmp_path, files="bad.csv")


def test_rejects_misspelt_site(tmp_path):
    (tmp_path / "sites" / "lima.csv").rename(tmp_path / "sites" / "lyma.csv")
    with pytest.raises(SpecError, match='the data "lyma" matches no worker and no site'):
        read(tmp_path, SITES, files="sites")
