"""Workbooks and Parquet files are read as their own programs show them."""

import zipfile

import numpy as np
import openpyxl
import pandas as pd
import pytest
from openpyxl.styles import Font

from testbed.runner.loading import read_experiment
from testbed.spec.importers.tabular.cells import read_cells
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.sections.table import TableSection
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.user.tables.table import read_table
from tests.support.edited_project import Project

FRAME = pd.DataFrame({"a": np.random.default_rng(0).normal(size=40).round(2), "y": np.arange(40) % 2})


def read(directory, files="a.xlsx", **options):
    section = TableSection.model_validate({"files": files, "label": "y", **options})
    arrays, metadata = read_table(section.to_reference(directory))
    inputs = np.concatenate([arrays["train_inputs"], arrays["test_inputs"]])
    return pd.DataFrame(inputs, columns=metadata.feature_names), metadata


def test_formatted_empty_cells_are_no_part_of_the_table(tmp_path):
    with pd.ExcelWriter(tmp_path / "a.xlsx", engine="openpyxl") as writer:
        FRAME[:2].assign(a=[1, 2]).to_excel(writer, index=False)
        for cell in ("XFD1", "C9000"):
            writer.book.active[cell].font = Font(bold=True)
    assert read_cells(tmp_path / "a.xlsx").text.splitlines() == ["a,y", "1,0", "2,1"]


def test_merged_range_has_its_value_in_each_cell_but_a_title_is_no_header(tmp_path):
    frame = FRAME.assign(ward=np.repeat(["east", "west"], [30, 10]), bed=np.arange(40) % 10).set_index(["ward", "bed"])
    with pd.ExcelWriter(tmp_path / "a.xlsx", engine="openpyxl") as writer:
        frame.rename(columns={"a": 2024}).to_excel(writer, startrow=1)
        writer.book.active["A1"] = "Results"
        writer.book.active.merge_cells("A1:D1")
    inputs, _ = read(tmp_path, one_hot="ward")
    assert inputs[["ward=east", "ward=west"]].sum().tolist() == [30, 10]


def test_merged_headings_of_groups_of_columns_are_no_header(tmp_path):
    with pd.ExcelWriter(tmp_path / "a.xlsx", engine="openpyxl") as writer:
        FRAME.assign(b=1.5, c=2.5)[["a", "b", "c", "y"]].to_excel(writer, startrow=1, index=False)
        for area, title in (("A1:B1", "Vitals"), ("C1:D1", "Y")):
            writer.book.active[area[:2]] = title
            writer.book.active.merge_cells(area)
    assert read(tmp_path)[1].feature_names == ("a", "b", "c")


def test_sheet_with_the_label_column_is_the_data(tmp_path):
    with pd.ExcelWriter(tmp_path / "a.xlsx") as writer:
        pd.DataFrame({"column": ["a", "y"], "maximum": [3, 1]}).to_excel(writer, sheet_name="codes", index=False)
        FRAME.to_excel(writer, sheet_name="data", index=False, startrow=2)
    assert sorted(read(tmp_path)[0]["a"]) == pytest.approx(sorted(FRAME["a"]))


@pytest.mark.parametrize(("result", "is_calculated"), [(b"", False), (b"0", False), (b"7", True)])
def test_uncalculated_formulas_are_named_as_the_cause(tmp_path, result, is_calculated):
    FRAME.assign(b="=3+4").to_excel(tmp_path / "b.xlsx", index=False, engine="openpyxl")
    with zipfile.ZipFile(tmp_path / "b.xlsx") as source, zipfile.ZipFile(tmp_path / "a.xlsx", "w") as copy:
        for name in source.namelist():
            content = source.read(name).replace(b"<v />", b"<v></v>").replace(b"<v/>", b"<v></v>")
            copy.writestr(name, content.replace(b"<v></v>", b"<v>%s</v>" % result))
    if is_calculated:
        assert set(read(tmp_path)[0]["b"]) == {7}
        return
    for options in ({}, {"one_hot": "b"}, {"label": "b"}, {"missing": "mean"}):
        with pytest.raises(DatasetError, match='line 2, data row 1: column "b" holds a formula that has not been'):
            read(tmp_path, **options)
    assert read(tmp_path, drop="b")[1].feature_names == ("a",)


def test_durations_are_seconds(tmp_path):
    for unit in ("s", "ms", "ns"):
        FRAME.assign(stay=pd.Timedelta(days=2).as_unit(unit)).to_parquet(tmp_path / f"{unit}.parquet")
    assert set(read(tmp_path, "*.parquet")[0]["stay"]) == {172_800}
    book = openpyxl.Workbook()
    for row in [("stay", "y"), *((pd.Timedelta(days=2).to_pytimedelta(), y) for y in FRAME["y"])]:
        book.active.append(row)
    book.save(tmp_path / "a.xlsx")
    assert set(read(tmp_path)[0]["stay"]) == {172_800}


@pytest.mark.parametrize("files", ["parts", "parts/*/*/*.parquet"])
def test_partition_columns_can_be_named_but_are_no_features(tmp_path, files):
    frame = FRAME.assign(site=np.repeat(["São Paulo", "oslo"], 20), dose=np.arange(40) // 2 % 2 * 5)
    frame.to_parquet(tmp_path / "parts", partition_cols=["site", "dose"])
    _, metadata = read(tmp_path, files, group="site")
    assert (metadata.group_names, metadata.feature_names) == (("São Paulo", "oslo"), ("a",))
    inputs, _ = read(tmp_path, files, features=["a", "dose", "site"], one_hot="site")
    assert inputs[["dose", "site=oslo"]].sum().tolist() == [100, 20]
    assert read(tmp_path, files, label="dose")[1].class_names == ("0", "5")


def test_table_of_over_100_000_columns_is_refused(tmp_path):
    (tmp_path / "a.csv").write_text("Title\n" + "x;" * 100_000 + "y\n")
    with pytest.raises(DatasetError, match="has 100,001 columns, and the maximum is 100,000"):
        read(tmp_path, "a.csv")
    FRAME.assign(note=["," * 100_001, *"x" * 39]).to_csv(tmp_path / "a.csv", index=False)
    assert len(read(tmp_path, "a.csv", drop="note")[0]) == 40


@pytest.mark.parametrize("name", ["x.yaml", "wan.clab.yml"])
def test_containerlab_file_is_refused_as_a_network_and_as_an_experiment(tmp_path, name):
    (tmp_path / "wan.clab.yml").write_text("name: wan\ntopology:\n  nodes: {a: {kind: linux}}\n")
    Project(tmp_path, network="./wan.clab.yml")
    with pytest.raises(SpecError, match=r"wan\.clab\.yml:2: topology: containerlab files are not read"):
        read_experiment(tmp_path / name)
