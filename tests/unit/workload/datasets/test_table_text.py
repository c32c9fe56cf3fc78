"""Tests of tables of labelled text."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.paths import EXPERIMENTS
from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.table_text import read_labelled_text
from testbed.workload.datasets.user.table import read_table


def test_sites_share_classes_and_keep_their_text(tmp_path: Path) -> None:
    (tmp_path / "lima.csv").write_text('text,topic\n"a, ""b""\nc",bug\nnull,bug\n007,sale\n# 1,bug\né,sale\n')
    (tmp_path / "oslo.csv").write_text("Topic;Text\nSale;yes, please\n", encoding="utf-8-sig")
    data = read_labelled_text(tmp_path / "*.csv", "text", "topic")
    assert data.class_names == ("bug", "sale")
    assert list(data.train["oslo"]) == [("yes, please", 1)]
    assert {site: len(dataset) for site, dataset in data.test.items()} == {"lima": 1}
    lima = sorted([*data.train["lima"], *data.test["lima"]])
    assert lima == [("# 1", 0), ("007", 1), ('a, "b" c', 0), ("null", 0), ("é", 1)]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("body,topic\nhello,a\n", '"text" is not a column'),
        ("text,topic\nhello,a\nbye,\n", 'line 3, data row 2: column "topic" has no value'),
        ("text,topic\nhello,a\nbye,a\n", "expected several classes"),
        ("text,topic\nhello, you,a\n", "more fields than the header"),
    ],
)
def test_invalid_files(content: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "oslo.csv").write_text(content)
    with pytest.raises(DatasetError, match=message):
        read_labelled_text(tmp_path / "*.csv", "text", "topic")


def test_text_feature_leads_to_the_template() -> None:
    with pytest.raises(DatasetError, match="--template lora") as error:
        read_table(TableReference(str(EXPERIMENTS / "custom/tickets/*.csv"), ["topic"]))
    assert "drop:" not in str(error.value)
