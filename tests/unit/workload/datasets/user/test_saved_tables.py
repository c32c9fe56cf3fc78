"""A table as people save it gives the clean table's result, or a message that names the cause."""

import json
import re
import resource

import numpy as np
import openpyxl
import pandas as pd
import pytest
import torch

from testbed.errors import UserError
from testbed.record.provenance.collect import NORMALISATION_PREFIX, NORMALISED_KEY
from testbed.record.run_dir import RunDir
from testbed.spec.importers.tabular.formats import read_measurement_table
from testbed.spec.importers.traces.step_trace import read_step_trace
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.units import PERCENTAGE
from testbed.spec.table_reference import TableReference, is_table
from testbed.workload.datasets.base import DatasetError, Modality
from testbed.workload.datasets.registry import get_dataset_digest, get_dataset_info, load_dataset
from testbed.workload.datasets.table_text import read_labelled_text
from testbed.workload.datasets.user.tables import header
from testbed.workload.datasets.user.tables.table import read_table
from testbed.workload.objective import Objective
from tests.support.custom_workload import SITES, make_run
from tests.support.edited_project import Project
from tests.support.planned_warnings import list_workload_warnings


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def draw(seed=0, rows=40):
    rng = np.random.default_rng(seed)
    return pd.DataFrame(
        {"a": rng.normal(size=rows).round(3), "b": rng.normal(size=rows).round(2), "y": np.arange(rows) % 2}
    )


def read(directory, pattern="*.csv", label="y", **options):
    return read_table(TableReference(str(directory / pattern), [label], **options))


def start(directory, network=None, workload=(), **data):
    return make_run(directory, network=network, data={"label": "y", **data}, **{"model": "softmax", **dict(workload)})


def assert_holds(arrays, frame):
    """Assert that the training and test sets together have the rows of a frame whose last column is the label."""
    inputs = np.concatenate([arrays["train_inputs"], arrays["test_inputs"]])
    rows = np.column_stack([inputs, np.concatenate([arrays["train_labels"], arrays["test_labels"]])])
    assert sorted(rows.tolist()) == sorted(frame.to_numpy(np.float32).tolist())


def save_workbook(frame, file):
    with pd.ExcelWriter(file) as writer:
        pd.DataFrame(["Exported by Ann"]).to_excel(writer, sheet_name="Notes", header=False, index=False)
        frame.to_excel(writer, sheet_name="Data", startrow=2, startcol=1, index=False)
        writer.sheets["Data"]["A1"] = "Results, March"


WRITERS = {
    "a.csv.gz": lambda frame, file: frame.to_csv(file, index=False),
    "a.tsv": lambda frame, file: frame.to_csv(file, index=False, sep="\t"),
    "a.txt": lambda frame, file: frame.to_csv(file, index=False, sep="\t", encoding="utf-16"),
    "a.CSV": lambda frame, file: frame.to_csv(file, index=False, sep=";", decimal=",", lineterminator="\r\n"),
    "a.parquet": lambda frame, file: frame.set_axis(frame.index[::-1] * 3.5).to_parquet(file),
    "a.xlsx": lambda frame, file: frame.to_excel(file, index=False),
}


@pytest.mark.parametrize("name", WRITERS)
def test_every_format_serves_training_data_texts_and_traces(tmp_path, name):
    file = tmp_path / name
    WRITERS[name](draw(), file)
    assert_holds(vars(load_dataset(start(tmp_path, files=name).workload.data)), draw())
    WRITERS[name](pd.DataFrame({"text": ["één, twee", "drie"] * 2, "y": ["a", "b"] * 2}), file)
    data = read_labelled_text(file, "text", "y")
    assert {*data.train["a"], *data.test.get("a", ())} == {("één, twee", 0), ("drie", 1)}
    WRITERS[name](pd.DataFrame({"step": [1, 2], "time (s)": [1.125, 0.875]}), file)
    assert read_step_trace(file) == (1.125, 0.875)
    WRITERS[name](pd.DataFrame({"from": ["Malmö"], "to": ["Oslo"], "rtt (ms)": [12.5]}), file)
    table = read_measurement_table(file)
    ((*sites, rtt),) = (row.cells for row in table.body)
    assert (sites, table.parse_number(rtt)) == (["Malmö", "Oslo"], 12.5)


def test_workbook_with_titles_notes_and_an_error(tmp_path):
    save_workbook(draw(), tmp_path / "a.xlsx")
    assert_holds(read(tmp_path, "a.xlsx")[0], draw())
    save_workbook(draw().assign(b=["#DIV/0!" if row == 5 else 0.5 for row in range(40)]), tmp_path / "a.xlsx")
    with pytest.raises(DatasetError, match='line 9, data row 6: column "b" has no value'):
        read(tmp_path, "a.xlsx")


def test_percentage_of_a_worksheet_is_read_as_it_is_shown(tmp_path):
    book = openpyxl.Workbook()
    book.active.append(["time (s)", "loss (%)"])
    book.active.append([0, 0.07])
    book.active["B2"].number_format = "0.0%"
    book.save(tmp_path / "a.xlsx")
    table = read_measurement_table(tmp_path / "a.xlsx")
    assert table.parse_cell(table.body[0].cells[1], "%", PERCENTAGE) == pytest.approx(0.07)


def test_unreadable_files_are_refused_by_name(tmp_path):
    with pd.ExcelWriter(tmp_path / "two.xlsx") as writer:
        for sheet in ("oslo", "lima"):
            draw().to_excel(writer, sheet_name=sheet)
    messages = {"two.xlsx": 'several sheets with data ("oslo", "lima")', "a.xlsx": "not a valid Excel workbook"}
    messages |= {
        "a.parquet": "not a valid Parquet file",
        "a.csv.gz": "cannot read file",
        "a.csv": '"CSV UTF-8" or .xlsx',
    }
    for name, message in messages.items():
        if name != "two.xlsx":
            (tmp_path / name).write_bytes("âge,y\n1,0\n".encode("cp1252"))
        with pytest.raises(DatasetError, match=f"{name}:.*{re.escape(message)}"):
            read(tmp_path, name)
        with pytest.raises(SpecError, match=f"{name}:.*{re.escape(message)}"):
            read_measurement_table(tmp_path / name)


def test_notes_in_a_directory_are_not_tables_and_a_text_stays_a_text(tmp_path):
    (tmp_path / "d").mkdir()
    draw().rename(columns={"y": "characters"}).to_csv(tmp_path / "d/a.txt", index=False)
    assert get_dataset_info(start(tmp_path, files="d", label="characters").workload.data).feature_names == ("a", "b")
    draw(rows=20).to_csv(tmp_path / "d/a.csv", index=False)
    draw().to_excel(tmp_path / "d/codebook.xlsx")
    assert get_dataset_info(start(tmp_path, files="d").workload.data).num_samples == 16
    (tmp_path / "play.txt").write_text("To be, or not to be, that is the question.\n" * 100)
    assert not is_table(f"{tmp_path}/play.txt:characters")
    assert get_dataset_info(f"{tmp_path}/play.txt:characters").kind is Modality.TEXT


@pytest.mark.parametrize("max_width", [0, 500], ids=["split in Python", "split by Arrow"])
@pytest.mark.parametrize("line", ["", ",,", " , ,", '"","",""', "a,b,y", "# a comment", "   "])
def test_errors_are_located_after_lines_that_are_no_rows(tmp_path, monkeypatch, line, max_width):
    monkeypatch.setattr(header, "MAX_ARROW_WIDTH", max_width)
    (tmp_path / "a.csv").write_text(f"Title\n\na,b,y\n1,2,0\n{line}\n3,4,1\n{line}\n5,,0\n{line}\n")
    with pytest.raises(
        DatasetError, match=re.escape('line 8, data row 3: column "b" has no value (incomplete rows: 1)')
    ):
        read(tmp_path)


def test_unclosed_quotation_mark_does_not_swallow_rows(tmp_path):
    (tmp_path / "a.csv").write_text("a,y\n" + "1,no\n2,yes\n" * 1000 + '3,"no\n4,yes\n')
    with pytest.raises(DatasetError, match=r"a\.csv:2002: unclosed quotation mark"):
        read(tmp_path)


def test_index_is_ignored_unless_features_names_it(tmp_path):
    frame = draw(rows=400).sample(40, random_state=0)
    frame.to_csv(tmp_path / "a.csv")
    pd.read_csv(tmp_path / "a.csv").to_csv(tmp_path / "b.csv")
    frame.to_csv(tmp_path / "c.csv", index=False)
    for options in ({}, {"drop": ["Unnamed: 0"]}):
        assert read(tmp_path, **options)[1].feature_names == ("a", "b")
    arrays, _ = read(tmp_path, "a.csv", features=["Unnamed: 0", "a", "b"])
    assert_holds(arrays, frame.reset_index())


@pytest.mark.parametrize(("name", "values"), [("visit", np.arange(40)), ("PatientID", np.arange(40) ** 3)])
def test_column_that_numbers_the_rows_needs_a_decision(tmp_path, name, values):
    draw().assign(**{name: values, "paid": np.arange(40) ** 3}).to_csv(tmp_path / "a.csv", index=False)
    with pytest.raises(DatasetError, match=rf'^column "{name}" numbers the rows.*drop: \[{name}\].*"features"'):
        read(tmp_path)
    assert read(tmp_path, drop=[name])[1].feature_names == ("a", "b", "paid")
    assert read(tmp_path, features=["a", name])[1].feature_names == ("a", name)


@pytest.mark.parametrize("site", ["a", "c"])
def test_feature_of_only_some_sites_is_refused(tmp_path, site):
    for name in "abc":
        (draw().assign(dose=0.5) if name == site else draw()).to_csv(tmp_path / f"{name}.csv", index=False)
    with pytest.raises(DatasetError, match=rf'b\.csv lacks "dose", which {site}\.csv has.*drop: \[dose\]'):
        read(tmp_path)
    for options in ({"drop": ["dose"]}, {"features": ["a", "b"]}):
        _, metadata = read(tmp_path, **options)
        assert (metadata.feature_names, metadata.notes) == (("a", "b"), ())


@pytest.mark.parametrize(
    "spellings", [[(0, 1), ("no", "Yes")], [("No", "yes"), (False, True)], [(0.0, 1.0), ("FALSE", "TRUE")]]
)
def test_yes_and_true_are_the_class_one(tmp_path, spellings):
    for site, words in enumerate(spellings):
        cells = [words[value] for value in draw()["y"]]
        draw(site).assign(smoker=cells, y=cells).to_csv(tmp_path / f"{site}.csv", index=False)
    arrays, metadata = read(tmp_path, one_hot=["smoker"])
    assert (metadata.class_names, metadata.caveats) == (("0", "1"), ())
    frame = pd.concat([draw(0), draw(1)])
    assert_holds(arrays, frame.assign(smoker=frame["y"], y=1 - frame["y"], label=frame["y"]))


def test_file_without_a_header_has_numbered_columns(tmp_path):
    frame = draw()
    frame.to_csv(tmp_path / "a.csv", index=False, header=False)
    data = start(tmp_path, files="a.csv", label=3).workload.data
    assert get_dataset_info(data).feature_names == ("1", "2")
    assert_holds(vars(load_dataset(data)), frame)
    frame.loc[0, "b"] = np.nan
    frame[["y", "a", "b"]].to_csv(tmp_path / "a.csv", index=False, header=False)
    with pytest.raises(DatasetError, match='line 1, data row 1: column "3" has no value'):
        read(tmp_path, label="1")


@pytest.mark.parametrize("names", [("{}_X_{}", "{}_y_{}"), ("scans/{}-{}", "outcomes/{}-{}")])
@pytest.mark.parametrize("form", ["plain", "index", "id", "no header", "numbered"])
def test_labels_in_files_of_their_own(tmp_path, names, form):
    frames = {
        (site, split): draw(seed)
        for seed, (site, split) in enumerate((s, p) for s in ("oslo", "lima") for p in ("train", "test"))
    }
    for key, frame in frames.items():
        for name, part in zip(names, (frame[["a", "b"]], frame[["y"]]), strict=True):
            file = tmp_path / f"{name.format(*key)}.csv"
            file.parent.mkdir(exist_ok=True)
            part = pd.DataFrame(part.to_numpy()) if form == "numbered" else part.rename_axis("id" * (form == "id"))
            part.to_csv(file, index=form in ("index", "id"), header=form != "no header")
    files, label = (f"{name.format('*', '*')}.csv" for name in names)
    run = start(tmp_path, SITES, files=files, label=label, **({"drop": "id"} if form == "id" else {}))
    data = load_dataset(run.workload.data)
    assert_holds(vars(data), pd.concat(frames.values()))
    np.testing.assert_allclose(data.test_inputs[data.test_groups == 1], frames["oslo", "test"][["a", "b"]], rtol=1e-6)

    before = get_dataset_digest(run.workload.data)
    file.write_text(re.sub(r"1\n$", "0\n", file.read_text()))
    assert (
        get_dataset_digest(
            start(tmp_path, SITES, files=files, label=label, **({"drop": "id"} if form == "id" else {})).workload.data
        )
        != before
    )


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        (draw()[["y"]][1:], "has 39 rows of labels, but"),
        (draw()[["y"]][::-1], r'oslo_y\.csv, line 2, data row 1: "Unnamed: 0" is "39", but "0" in'),
        (draw()[["y"]].assign(y=[np.nan, *range(39)]), r'oslo_y\.csv, line 2, data row 1: column "y" has no value'),
    ],
)
def test_labels_that_do_not_fit_their_features(tmp_path, labels, message):
    draw()[["a", "b"]].to_csv(tmp_path / "oslo_X.csv")
    labels.to_csv(tmp_path / "oslo_y.csv")
    with pytest.raises(DatasetError, match=message):
        read(tmp_path, label="*_y.csv")
    draw()[["a", "b"]].to_csv(tmp_path / "lima_X.csv")
    with pytest.raises(DatasetError, match=r"lima_X\.csv has no file of its own"):
        read(tmp_path, label="*_y.csv")


def test_wide_one_hot_column_is_refused_before_it_is_encoded(tmp_path, monkeypatch):
    pd.DataFrame({"zip": np.arange(30_000), "y": np.arange(30_000) % 2}).to_csv(tmp_path / "a.csv", index=False)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (5 * 10**9,) * 2)
    with pytest.raises(DatasetError, match=r'column "zip" has 30,000 categories, so the features would need 3\.6 GB'):
        read(tmp_path, one_hot=["zip"])


def save_raw_units(directory):
    frame = draw(rows=200).assign(a=lambda rows: 50_000 + 9000 * rows["a"], flag=[np.nan, 1, *[0] * 198])
    frame.assign(kind=["rare", "rare", *["usual"] * 198]).to_csv(directory / "a.csv", index=False)
    return {"files": "a.csv", "one_hot": "kind", "missing": "mean"}


def test_numeric_columns_in_their_own_units_are_normalised(tmp_path):
    run = start(tmp_path, **save_raw_units(tmp_path))
    objective = Objective.from_run(run)
    inputs, _ = objective.reader.read_train(np.arange(160))
    np.testing.assert_allclose([inputs[:, :2].mean(axis=0), inputs[:, :2].std(axis=0)], [[0, 0], [1, 1]], atol=1e-4)
    np.testing.assert_array_equal(inputs[:, 2:], objective.data.train_inputs[:, 2:])
    assert list_workload_warnings(run) == []


@pytest.mark.parametrize("reason", ["normalise", "model", "checkpoint", "scaled"])
def test_other_inputs_are_not_normalised(tmp_path, reason):
    data = save_raw_units(tmp_path) | ({"drop": "a"} if reason == "scaled" else {})
    (tmp_path / "net.py").write_text("import torch\ndef build():\n    return torch.nn.Linear(5, 2)\n")
    if reason == "checkpoint":
        from testbed.workload.models.registry import build_model

        info = get_dataset_info(start(tmp_path, **data).workload.data)
        torch.save(build_model("softmax", info).state_dict(), tmp_path / "weights.pt")
    settings = {"normalise": False, "model": "./net.py:build", "checkpoint": "./weights.pt"}
    run = start(tmp_path, workload={key: value for key, value in settings.items() if key == reason}, **data)
    assert Objective.from_run(run).reader.normalisation is None


DOUBLES = """
import torch
from torch import nn
from torch.utils.data import TensorDataset


def draw(dtype, offset=0.0):
    inputs = torch.randn(50, 4)
    return TensorDataset(inputs.to(dtype) + offset, (inputs[:, 0] > 0).long())


def single():
    return draw(torch.float32)


def double():
    return draw(torch.float64)


def timestamps():
    return draw(torch.float64, 2.0**28)


def net():
    return nn.Sequential(nn.Linear(4, 3), nn.ReLU(), nn.Linear(3, 2))


class Centred(nn.Module):
    def __init__(self):
        super().__init__()
        self.net = net()

    def forward(self, x):
        return self.net((x - 2.0**28).float())
"""


@pytest.mark.parametrize(
    ("data", "model", "reference"),
    [(":double", "mlp", "mlp"), (":double", ":net", ":net"), (":timestamps", ":Centred", ":net")],
)
def test_float64_inputs_give_the_gradient_of_float32(tmp_path, data, model, reference):
    (tmp_path / "user.py").write_text(DOUBLES)
    gradients = []
    for settings in ({"data": data, "model": model}, {"data": ":single", "model": reference}):
        objective = Objective.from_run(make_run(tmp_path, **settings))
        gradients.append(objective.gradient(objective.initial, 0, 0)[0].copy())
    np.testing.assert_allclose(*gradients, atol=1e-6)


@pytest.mark.parametrize("drop", [[], ["a"]], ids=["raw units", "scaled"])
def test_run_on_features_that_were_not_normalised_is_repeated(tmp_path, drop):
    data = save_raw_units(tmp_path) | {"label": "y"} | ({"drop": drop} if drop else {})
    project = Project(
        tmp_path, workload={"data": data, "model": "softmax", "batch_size": 4, "lr": 0.1}, algorithms=["ssgd"]
    )
    project.run()
    file = project.root / "ssgd/seed=1/env.json"
    environment = json.loads(file.read_text())
    environment.pop(NORMALISED_KEY, None)  # as an earlier version stored it
    environment["code"] = {key: value for key, value in environment["code"].items() if NORMALISATION_PREFIX not in key}
    file.write_text(json.dumps(environment))
    end_time = RunDir(file.parent).end_time
    project.run()
    assert (RunDir(file.parent).end_time == end_time) == bool(drop)


def read_with_labels(directory, labels, **options):
    draw().drop(columns="y").to_csv(directory / "X.csv", index=False)
    (directory / "y.csv").write_text(labels)
    data = start(directory, files="./X.csv", label="./y.csv", **options).workload.data
    return load_dataset(data)


@pytest.mark.parametrize("labels", ["cat\ndog\n" * 20, "0,1\n" + "1,0\n0,1\n" * 20])
def test_labels_that_equal_the_first_row_are_kept(tmp_path, labels):
    data = read_with_labels(tmp_path, labels)
    assert len(data.train_labels) + len(data.test_labels) == 40


def test_identifier_in_a_file_of_labels_is_no_target(tmp_path):
    labels = "id,label\n" + "".join(f"{row},{row % 2}\n" for row in range(40))
    with pytest.raises(UserError, match='"id" numbers the rows'):
        read_with_labels(tmp_path, labels)
    assert set(read_with_labels(tmp_path, labels, drop=["id"]).train_labels) == {0, 1}


def test_row_that_may_be_the_header_of_pandas_is_refused(tmp_path):
    pd.DataFrame(np.random.default_rng(0).integers(3, size=(60, 3))).to_csv(tmp_path / "a.csv", index=False)
    with pytest.raises(UserError, match="may be data, or the column numbers"):
        read(tmp_path, label="2")
