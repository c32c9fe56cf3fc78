"""The testbed's own split does not leak, and leaves ordinary data alone."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from numpy.lib.stride_tricks import sliding_window_view
from sklearn.datasets import load_breast_cancer, load_digits, load_iris, load_wine
from sklearn.neighbors import KNeighborsClassifier

from testbed.spec.table_reference import TableReference
from testbed.workload.checks import describe_workload
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.registry import get_dataset_info, load_dataset
from testbed.workload.datasets.table_text import read_labelled_text
from testbed.workload.datasets.user.tables.table import read_table
from testbed.workload.objective import Objective
from tests.support.custom_workload import make_run

AT_RANDOM = "20% of the samples, drawn at random"


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def read(directory, *frames, **options):
    for number, frame in enumerate(frames, 1):
        frame.to_csv(directory / f"w{number}.csv", index=False)
    return read_table(TableReference(str(directory / "w*.csv"), ["y"], **options))


def label(rng, inputs):
    return pd.DataFrame(inputs).add_prefix("x").assign(y=rng.integers(2, size=len(inputs)))


def make_visits(rng, num_patients=60, repeats=5):
    patients = label(rng, rng.normal(size=(num_patients, 6))).assign(patient=np.arange(num_patients))
    visits = patients.loc[patients.index.repeat(repeats)].reset_index(drop=True)
    visits.iloc[:, :6] += rng.normal(0, 0.05, (len(visits), 6))
    return visits


def list_rows(inputs):
    return [row.tobytes() for row in np.asarray(inputs, np.float32)]


def count_shared(arrays):
    return len(set(list_rows(arrays["train_inputs"])) & set(list_rows(arrays["test_inputs"])))


def select_documented_rows(num_rows):
    return np.sort(np.random.default_rng(0).permutation(num_rows)[: round(0.2 * num_rows)])


@pytest.mark.parametrize("seed", range(24))
def test_random_labels_stay_at_chance(tmp_path, seed):
    """The nearest neighbour exploits any copy, visit or index that reaches both sets."""
    rng = np.random.default_rng(seed)
    has_copies, has_visits, has_index = (bool((1 + seed % 7) & bit) for bit in (1, 2, 4))
    frame = make_visits(rng, 500, 3 if has_visits else 1).sort_values("y", ignore_index=True)
    if has_copies:
        frame = frame.loc[frame.index.repeat(rng.integers(1, 5, len(frame)))]
    frame = frame.sample(frac=1, random_state=seed)
    if not has_visits:
        frame = frame.drop(columns="patient")
    for site, rows in frame.groupby(rng.integers(1 + seed % 3, size=len(frame))):
        rows.to_csv(tmp_path / f"w{site}.csv", index=has_index)
    table = TableReference(str(tmp_path / "*.csv"), ["y"], drop=["patient"] * has_visits)

    def score(table):
        arrays, metadata = read_table(table)
        model = KNeighborsClassifier(1).fit(arrays["train_inputs"], arrays["train_labels"])
        return model.score(arrays["test_inputs"], arrays["test_labels"]), metadata

    accuracy, metadata = score(table)
    assert accuracy == pytest.approx(0.5, abs=0.18)  # over three standard errors for 100 patients
    assert metadata.caveats == ()
    features = [*metadata.feature_names, *["Unnamed: 0"] * has_index]
    assert score(replace(table, split_by=False, features=features))[0] > 0.8


def draw_clean_site(rng, kinds, num_rows):
    draws = {
        "normal": lambda: rng.normal(size=num_rows).round(3),
        "money": lambda: rng.lognormal(8, 1, num_rows).round(2),
        "age": lambda: rng.integers(18, 90, num_rows),
        "flag": lambda: (rng.random(num_rows) < 0.3).astype(int),
        "grade": lambda: rng.integers(1, 6, num_rows),
        "colour": lambda: rng.choice(["blue", "dark, red", "green"], num_rows),
    }
    return pd.DataFrame({f"{kind}{index}": draws[kind]() for index, kind in enumerate(kinds)})


@pytest.mark.parametrize("seed", range(60))
def test_clean_tables_are_read_as_documented(tmp_path, seed):
    """The expected arrays come from pandas and the manual's recipe. Version 0.2.2198 passes this test too."""
    rng = np.random.default_rng(seed)
    kinds = rng.choice(["normal", "money", "age", "flag", "grade", "colour"][3 * (seed % 3 == 0) :], rng.integers(1, 9))
    frames = []
    for site in range(rng.integers(1, 4)):
        frame = draw_clean_site(rng, kinds, rng.integers(60, 400))
        targets = rng.normal(size=len(frame)).round(2)
        frame["y"] = (np.where(targets > 0, "ill", "well"), np.digitize(targets, [-0.5, 0.5]), targets)[seed % 5 % 3]
        if seed % 4 > 1:
            frame = frame.sort_values(frame.columns[-(seed % 2)], ignore_index=True)
        if seed % 7:
            frame.to_csv(tmp_path / f"w{site}.csv", index=False, sep=",\t"[seed % 2])
        else:
            frame.to_parquet(tmp_path / f"w{site}.parquet")
        frames.append(frame.assign(site=site, is_test=frame.index.isin(select_documented_rows(len(frame)))))
    rows = pd.concat(frames, ignore_index=True)
    one_hot = [name for name in rows if name.startswith("colour")]
    arrays, metadata = read_table(
        TableReference(str(tmp_path / ("*.csv" if seed % 7 else "*.parquet")), ["y"], one_hot=one_hot)
    )

    inputs = pd.get_dummies(rows.drop(columns=["y", "site", "is_test"]), columns=one_hot, prefix_sep="=")
    labels = rows["y"].astype(np.float32) if seed % 5 % 3 == 2 else pd.factorize(rows["y"], sort=True)[0]
    expected = {}
    for split, mask in (("train", ~rows["is_test"]), ("test", rows["is_test"])):
        expected |= {f"{split}_inputs": inputs[mask].to_numpy(np.float32), f"{split}_labels": labels[mask]}
        expected |= {f"{split}_groups": rows["site"][mask]} if len(frames) > 1 else {}
    assert list(arrays) == list(expected)
    for key, array in arrays.items():
        np.testing.assert_array_equal(array, expected[key])
    assert metadata.feature_names == tuple(inputs.columns)


def make_ordinary_tables():
    rng = np.random.default_rng(0)
    for load in (load_iris, load_wine, load_breast_cancer, load_digits):
        frame = load(as_frame=True).frame.rename(columns={"target": "y"})
        yield frame
        yield frame.sort_values(frame.columns[2])
    size = rng.lognormal(size=(600, 1))
    yield label(rng, np.sort(size, axis=0) * rng.normal(1, 0.01, (600, 5)))  # sorted, with collinear features
    classes = np.repeat(np.arange(20), 30)
    yield label(rng, 10 * rng.normal(size=(20, 5))[classes] + rng.normal(size=(600, 5))).assign(y=classes)
    yield label(rng, np.eye(7)[np.arange(300) % 7])  # weekdays in turn
    yield label(rng, np.hstack([np.eye(30)[rng.integers(30, size=1000)], np.eye(70)[rng.integers(70, size=1000)]]))
    yield label(rng, (rng.random((500, 16)) < np.where(rng.random((500, 1)) < 0.5, 0.1, 0.9)).astype(int))  # votes
    yield label(rng, (rng.random((800, 30)) < 0.04).astype(int))  # rare symptoms
    yield label(rng, rng.normal(size=(500, 8)) * (rng.random((500, 1)) < 0.7))  # many rows of zeros
    yield label(rng, np.stack(np.meshgrid(*[np.linspace(0, 1, 8)] * 3), axis=-1).reshape(-1, 3))
    yield label(rng, rng.integers(2, size=(30, 2000)))


@pytest.mark.parametrize("frame", list(make_ordinary_tables()))
def test_coincidence_and_sorting_keep_the_usual_split(tmp_path, frame):
    arrays, metadata = read(tmp_path, frame)
    assert (metadata.split_rule, metadata.caveats) == (AT_RANDOM, ())
    assert list_rows(arrays["test_inputs"]) == list_rows(
        frame.drop(columns="y").iloc[select_documented_rows(len(frame))]
    )


@pytest.mark.parametrize("kind", ["two features", "binary", "few copies", "incomplete"])
def test_copies_are_held_out_together_across_sites(tmp_path, kind):
    rng = np.random.default_rng(0)
    inputs = (
        rng.integers(2, size=(300, 20))
        if kind == "binary"
        else rng.normal(size=(300, 2 if kind == "two features" else 5))
    )
    frame = label(rng, np.where(rng.random(inputs.shape) < 0.02, np.nan, inputs) if kind == "incomplete" else inputs)
    other = pd.concat([frame[:10], label(rng, rng.normal(size=(200, 5)))]) if kind == "few copies" else frame[::-1]
    arrays, metadata = read(tmp_path, frame, other, missing="mean")
    assert count_shared(arrays) == 0
    assert np.bincount(arrays["test_groups"]).tolist() == [60, round(0.2 * len(other))]
    assert "copies" in metadata.split_rule


def test_class_of_one_repeated_row_is_trained_on(tmp_path):
    rng = np.random.default_rng(0)
    frame = label(rng, rng.normal(size=(100, 5))).assign(y=np.maximum(0, np.arange(100) - 69))
    arrays, _ = read(tmp_path, pd.concat([frame] * 3))
    assert count_shared(arrays) == 0
    assert set(arrays["train_labels"]) == set(range(31))


def test_patient_is_chosen_as_if_it_were_split_by(tmp_path):
    visits = make_visits(np.random.default_rng(0)).assign(weekday=np.arange(300) % 14).sample(frac=1, random_state=0)
    chosen, metadata = read(tmp_path, visits, drop=["weekday", "patient"])
    given, _ = read(tmp_path, visits, drop=["weekday"], split_by="patient")
    np.testing.assert_equal(chosen, given)
    assert metadata.split_rule == '20% of the values of "patient", whose rows are held out together'
    _, metadata = read(tmp_path, visits, drop=["weekday", "patient"], split_by=False)
    assert metadata.split_rule == AT_RANDOM


def test_sites_may_each_count_their_patients_from_zero(tmp_path):
    rng = np.random.default_rng(0)
    arrays, _ = read(tmp_path, *(make_visits(rng, 20) for _ in range(4)), drop=["patient"])
    distances = np.linalg.norm(arrays["test_inputs"][:, None] - arrays["train_inputs"], axis=2)
    assert distances.min() > 0.4  # visits of one patient are about 0.17 apart


@pytest.mark.parametrize("restated", ["class", "target", "site"])
def test_column_that_restates_the_label_or_the_site_is_not_chosen(tmp_path, restated):
    rng = np.random.default_rng(0)
    codes = rng.integers(30, size=600)
    frame = label(rng, codes[:, None] + rng.normal(0, 2, (600, 4))).assign(name=[f"n{code}" for code in codes])
    frame = frame.assign(**{"class": {"y": codes}, "target": {"y": codes + 0.5}, "site": {"site": codes}}[restated])
    _, metadata = read(tmp_path, frame, drop=["name"], group="site" * (restated == "site"))
    assert (metadata.split_rule, metadata.caveats) == (AT_RANDOM, ())


def test_class_of_one_patient_is_trained_on(tmp_path):
    visits = make_visits(np.random.default_rng(0)).sample(frac=1, random_state=0)
    arrays, metadata = read(tmp_path, visits.assign(y=visits["y"].where(visits["patient"] > 0, 2)), drop=["patient"])
    assert (metadata.split_rule.startswith('20% of the values of "patient"'), metadata.caveats) == (True, ())
    assert (set(arrays["train_labels"]), set(arrays["test_labels"])) == ({0, 1, 2}, {0, 1})


def test_supplied_split_keeps_its_copies_and_its_warning(tmp_path):
    rng = np.random.default_rng(0)
    frame = label(rng, rng.normal(size=(100, 4)))
    frame[:20].to_csv(tmp_path / "test.csv", index=False)
    arrays, metadata = read(tmp_path, frame, test="test.csv")
    assert count_shared(arrays) == 20
    assert metadata.caveats[0][0].startswith("20 of 20 test samples also occur")


def make_windows(kind):
    rng = np.random.default_rng(0)
    series = rng.normal(size=(2000, 3))
    if kind == "smooth":
        series = series.cumsum(axis=0).cumsum(axis=0)
    windows = sliding_window_view(series, 16, axis=0)[:: 8 if kind == "strided" else 1][:400]
    if kind == "summaries":
        return np.hstack([windows.mean(axis=2), windows.std(axis=2)])
    if kind == "normalised":
        windows = (windows - windows.mean(axis=2, keepdims=True)) / windows.std(axis=2, keepdims=True)
    rows = {"by step": windows.transpose(0, 2, 1), "lags": windows[:, 0, :4][:, ::-1]}.get(kind, windows).reshape(
        len(windows), -1
    )
    return rows * rng.uniform(1, 9, rows.shape[1]) if kind == "scaled" else (rows > 0) * 1 if kind == "binary" else rows


@pytest.mark.parametrize(
    "kind", ["by step", "lags", "smooth", "strided", "scaled", "normalised", "binary", "summaries"]
)
def test_end_of_a_series_is_held_out(tmp_path, kind):
    windows = make_windows(kind)
    frame, options = label(np.random.default_rng(1), windows), {}
    if kind == "summaries":  # only a statistical test shows this series
        with pytest.raises(DatasetError, match=r"split_by: \{time: true\}"):
            read(tmp_path, frame)
        options = {"split_by": {"time": True}}
    arrays, metadata = read(tmp_path, frame, **options)
    assert metadata.split_rule.startswith("the last 20% of the samples,")
    np.testing.assert_allclose(arrays["test_inputs"], windows[-round(0.2 * len(windows)) :], rtol=1e-6)


def test_series_that_is_sorted_by_class_keeps_every_class(tmp_path):
    windows = make_windows("by step")
    arrays, _ = read(tmp_path, pd.DataFrame(windows).add_prefix("x").assign(y=np.arange(400) // 100))
    np.testing.assert_allclose(arrays["test_inputs"], windows[np.arange(400) % 100 >= 80], rtol=1e-6)


def test_check_names_the_rule_and_tuning_keeps_copies_together(tmp_path):
    rng = np.random.default_rng(0)
    pd.concat([label(rng, rng.normal(size=(100, 4)))] * 3).to_csv(tmp_path / "a.csv", index=False)
    data = {"files": "a.csv", "label": "y"}
    run = make_run(tmp_path, data=data, model="softmax")
    assert any(line.startswith("test set:") and "copies" in line for line in describe_workload(run))
    trial = Objective(replace(run.workload, validation=0.25), 1, seed=1)
    assert not set(list_rows(trial.data.test_inputs)) & set(list_rows(trial.data.train_inputs[trial.parts[0]]))
    run = make_run(tmp_path, data=data | {"split_by": False}, model="softmax")
    assert f"test set: {AT_RANDOM}" in describe_workload(run)


LOADERS = """
import torch
from torch.utils.data import ConcatDataset, Dataset, TensorDataset


def draw(size=100):
    return TensorDataset(torch.randn(size, 6), torch.arange(size) % 2)


def plain():
    return draw(300)


def discrete():
    return TensorDataset(torch.randint(3, (300, 2)).float(), torch.arange(300) % 2)


def copies():
    return TensorDataset(*(torch.cat([tensor] * 3) for tensor in draw().tensors))


class Augmented(Dataset):
    def __len__(self):
        return 100

    def __getitem__(self, index):
        return torch.randn(6), index % 2


def augmented():
    return ConcatDataset([Augmented()] * 3)


def windows():
    return TensorDataset(torch.randn(307, 2).unfold(0, 8, 1).flatten(1), torch.arange(300) % 2)


def sorted_windows():
    return [(row, index // 150) for index, (row, _) in enumerate(windows())]


def grouped_windows():
    return {"train": windows(), "train_groups": torch.arange(300) // 150}


class Unprintable(torch.Tensor):
    def __repr__(self):
        raise AssertionError("formatting a tensor takes longer than decoding a small image")


def unprintable():
    return [(row.as_subclass(Unprintable), label) for row, label in plain()]
"""


def read_loader(directory, function):
    (directory / "user.py").write_text(LOADERS)
    name = make_run(directory, data=f":{function}", model="softmax").workload.data
    return load_dataset(name), get_dataset_info(name)


@pytest.mark.parametrize("function", ["copies", "augmented"])
def test_copies_of_a_loader_are_held_out_together(tmp_path, function):
    data, info = read_loader(tmp_path, function)
    assert np.unique(data.test_inputs % 100, return_counts=True)[1].tolist() == [3] * 20
    assert info.caveats == ()


@pytest.mark.parametrize(
    ("function", "rows"),
    [
        ("plain", select_documented_rows(300)),
        ("unprintable", select_documented_rows(300)),
        ("discrete", select_documented_rows(300)),
        ("windows", range(240, 300)),
        ("sorted_windows", [*range(120, 150), *range(270, 300)]),
        ("grouped_windows", [*range(120, 150), *range(270, 300)]),
    ],
)
def test_test_samples_of_a_loader(tmp_path, function, rows):
    assert read_loader(tmp_path, function)[0].test_inputs.tolist() == list(rows)


def test_copies_of_a_text_are_held_out_together(tmp_path):
    for site in ("lima", "oslo"):
        pd.DataFrame({"text": [f"ticket {n}" for n in range(50)] * 2, "y": ["a", "b"] * 50}).to_csv(
            tmp_path / f"{site}.csv"
        )
    data = read_labelled_text(tmp_path / "*.csv", "text", "y")
    assert len(data.test["lima"]) == 20
    assert not set(data.test["lima"].texts) & {*data.train["lima"].texts, *data.train["oslo"].texts}


@pytest.mark.parametrize("seed", range(8))
def test_table_that_is_sorted_by_its_target_is_no_series(tmp_path, seed):
    rng = np.random.default_rng(seed)
    inputs = rng.normal(size=(60, 1)) + 0.4 * rng.normal(size=(60, 5))
    frame = pd.DataFrame(inputs).add_prefix("x").assign(y=inputs.sum(axis=1)).sort_values("y")
    expected = frame["y"].to_numpy(np.float32)[select_documented_rows(60)]
    assert read(tmp_path, frame)[0]["test_labels"].ravel() == pytest.approx(expected)


def test_factorial_design_is_no_series(tmp_path):
    rng = np.random.default_rng(0)
    design = pd.MultiIndex.from_product([range(20, 101, 20), range(1, 9), range(1, 9)], names=["t", "p", "f"])
    frame = design.to_frame(index=False).astype(float)
    for name in "abc":
        frame[name] = frame["t"] + 3 * frame["p"] + rng.normal(size=len(frame))
    frame["y"] = frame["t"] * frame["f"] + 0.5
    assert set(read(tmp_path, frame)[0]["test_inputs"][:, 0]) == {20, 40, 60, 80, 100}


def test_copies_of_discrete_rows_are_held_out_together(tmp_path):
    rng = np.random.default_rng(0)
    frame = label(rng, rng.integers(1, 6, size=(200, 5)))
    assert count_shared(read(tmp_path, pd.concat([frame] * 5).sample(frac=1, random_state=0))[0]) == 0
