"""A table's test rows follow from its files and its label. If those leave a doubt, the user is asked."""

import re
from contextlib import suppress

import numpy as np
import pandas as pd
import pytest
import yaml

from testbed.spec.sections.table import TableSection
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.user.tables.table import read_table

SIZE = 300
ROWS = np.arange(SIZE)
DAYS = pd.date_range("1999-06-01", periods=SIZE)
AT_RANDOM = set(np.random.default_rng(0).permutation(SIZE)[:60])
LAST = set(range(240, 300))


def draw(seed=0, **columns):
    """Return independent rows. The label's whole part is the number of the row."""
    rng = np.random.default_rng(seed)
    frame = pd.DataFrame(rng.normal(size=(SIZE, 4)).round(4), columns=list("abcd"))
    return frame.assign(**{"y": ROWS + 0.5, **columns})


def draw_visits(heading):
    frame = draw(**{heading: [f"k{row // 5}" for row in ROWS]})
    frame[list("abcd")] = frame[list("abcd")] / 20 + np.random.default_rng(1).normal(size=(60, 4)).repeat(5, axis=0)
    return frame.sample(frac=1, random_state=0)


def read(directory, *frames, **options):
    for number, frame in enumerate(frames):
        frame.to_csv(directory / f"w{number}.csv", index=False)
    return read_table(TableSection.model_validate({"files": "*.csv", "label": "y", **options}).to_reference(directory))


def list_test_rows(directory, *frames, **options):
    return set(read(directory, *frames, **options)[0]["test_labels"].astype(int))


def list_choices(directory, *frames, **options):
    """Return the values of `split_by` that a question offers, each of which must resolve it."""
    with pytest.raises(DatasetError, match=r"to workload\.data:") as question:
        read(directory, *frames, **options)
    choices = [yaml.safe_load(line)["split_by"] for line in str(question.value).splitlines()[1:]]
    for choice in choices:
        read(directory, split_by=choice, **options)
    return choices


def is_whole(rows, size):
    """Return whether the rows are a fifth of the blocks of that size."""
    return len(rows) == 60 and len({row // size for row in rows}) * size == 60


@pytest.mark.parametrize("heading", ["patient", "subject#", "userId", "Participant No", "prof_id", "ID", "engine"])
@pytest.mark.parametrize("is_dropped", [False, True])
def test_named_unit_is_held_out_whole(tmp_path, heading, is_dropped):
    frame = draw(**{heading: ROWS // 5}).sample(frac=1, random_state=0)
    options = {"drop": heading.lower()} if is_dropped else {}
    assert is_whole(list_test_rows(tmp_path, frame, **options), 5)


@pytest.mark.parametrize(
    "columns",
    [
        {"customer_calls": ROWS // 5}, {"type_id": ROWS % 9}, {"patient": ROWS % 2}, {"age": ROWS // 5},
        {"patient": ROWS // 5 + 0.5}, {"year": 2000 + ROWS // 50},
        {"born": DAYS[np.random.default_rng(0).integers(SIZE, size=SIZE)]}, {"note": "May 12 be enough"},
        {"year": np.random.default_rng(0).integers(1950, 2000, SIZE)},
    ],
)  # fmt: skip
def test_other_columns_keep_the_random_draw(tmp_path, columns):
    assert list_test_rows(tmp_path, draw(**columns), drop=list(columns)) == AT_RANDOM


def test_recordings_and_tracked_animals_are_units(tmp_path):
    assert is_whole(list_test_rows(tmp_path, draw(file=[f"S{row // 5}_{row % 5}" for row in ROWS]), drop="file"), 5)
    assert is_whole(list_test_rows(tmp_path, draw(pig=ROWS // 10, week=ROWS % 10)), 10)


@pytest.mark.parametrize("options", [{}, {"drop": "patient"}, {"split_by": "patient"}])
def test_identifiers_keep_the_digits_that_a_float_would_lose(tmp_path, options):
    expected = list_test_rows(tmp_path, draw(patient=100 + ROWS // 5), **options)
    assert list_test_rows(tmp_path, draw(patient=10**18 + ROWS // 5), **options) == expected


def test_unit_may_be_tested_on_its_future_or_on_new_people_in_it(tmp_path):
    countries = draw_visits("land").sort_index().assign(date=DAYS[ROWS % 5 * 2 + ROWS // 150])
    assert list_test_rows(tmp_path, countries, drop=["land", "date"]) == set(ROWS[4::5])
    schools = draw_visits("school").sort_index().assign(student=ROWS // 5 * 2 + ROWS % 2)
    assert '"student"' in read(tmp_path, schools, drop=["school", "student"])[1].split_rule


@pytest.mark.parametrize(
    "form",
    [
        "%Y-%m-%d", "%d/%m/%Y", "%m/%d/%y", "%d.%m.%y %H:%M", "%b %d, %Y", "%Y-%m-%dT%H:%MZ", "%Y%m%d %H:%M", "%d%b%Y",
        "%a, %d %b %Y",
    ],
)  # fmt: skip
@pytest.mark.parametrize("order", ["ascending", "descending", "shuffled"])
def test_latest_dates_of_each_site_are_held_out(tmp_path, form, order):
    rows = {"ascending": ROWS, "descending": ROWS[::-1], "shuffled": np.random.default_rng(0).permutation(SIZE)}[order]
    first = draw(when=DAYS.strftime(form)).iloc[rows]
    second = draw(1, when=(DAYS + pd.Timedelta(days=1000)).astype(str), y=ROWS + 1000.5)
    assert list_test_rows(tmp_path, first, second, drop="when") == LAST | {row + 1000 for row in LAST}


@pytest.mark.parametrize(
    "columns",
    [
        {"Year": DAYS.year, "Month": DAYS.month, "Day": DAYS.day}, {"timestamp": 1.7e9 + 60.5 * ROWS},
        {"step": ROWS / 2}, {"clock": [f"{8 + row // 60}:{row % 60:02}" for row in ROWS]}, {"e": draw()["a"].shift()},
        {"timestamp_ns": 17 * 10**17 + 10**9 * ROWS}, {"when": pd.period_range("1950", periods=SIZE, freq="Q")},
        {"when": pd.period_range("1950", periods=SIZE, freq="M").strftime("%m/%Y")},
    ],
)  # fmt: skip
def test_end_of_other_series_is_held_out(tmp_path, columns):
    assert list_test_rows(tmp_path, draw(**columns), features=["a", "b"]) == LAST


def test_given_time_orders_the_rows_and_keeps_ties_together(tmp_path):
    frame = draw(jahr=ROWS // 25).sample(frac=1, random_state=0)
    assert list_test_rows(tmp_path, frame, split_by={"time": "jahr"}) == set(range(250, 300))
    assert read(tmp_path, split_by={"time": "jahr"})[1].feature_names == tuple("abcd")
    assert read(tmp_path, split_by={"time": "jahr"}, features=["a", "jahr"])[1].feature_names == ("a", "jahr")
    with pytest.raises(DatasetError, match='"jahr" holds neither numbers nor dates'):
        read(tmp_path, draw(jahr="early"), split_by={"time": "jahr"})


def test_class_that_first_occurs_at_the_end_does_not_move_the_other_rows(tmp_path):
    frame = draw(a=ROWS, date=DAYS, y=np.where(ROWS < 295, ROWS % 2, 2))
    arrays, _ = read(tmp_path, frame, features="a")
    assert set(arrays["test_inputs"][:, 0]) == LAST - {295, 296, 297, 298}


@pytest.mark.parametrize(
    ("frame", "options", "choices"),
    [
        (draw(user=ROWS // 10, item_id=ROWS % 20), {}, ["user", "item_id", False]),
        (draw(shop_id=ROWS % 10, date=DAYS[ROWS // 10]), {"drop": "date"}, ["shop_id", {"time": "date"}, False]),
        (draw(category_id=ROWS % 12), {"one_hot": "category_id"}, ["category_id", False]),
        (draw(time=ROWS // 3), {}, [{"time": "time"}, False]),
        (draw(patient=np.maximum(ROWS - 295, 0)), {}, ["patient", False]),
        (draw_visits("mrn, old"), {"drop": ["mrn, old"]}, ["mrn, old", False]),
        (draw_visits("mrn").assign(date=DAYS), {"drop": ["mrn", "date"]}, ["mrn", {"time": "date"}, False]),
        (draw_visits("mrn").assign(user=ROWS % 5), {"drop": ["mrn", "user"]}, ["mrn", "user", False]),
        (draw_visits("patient").sort_index().assign(patient=ROWS // 5 + 0.5).sample(frac=1, random_state=0),
         {"drop": "patient"}, ["patient", False]),
        (draw_visits("mrn").sort_index().assign(y=ROWS // 5 % 2), {"drop": "mrn"}, ["mrn", {"time": True}, False]),
        (draw_visits("mrn").sort_index().assign(date=DAYS[ROWS % 5 * 2 + ROWS // 150], y=ROWS // 5 % 2),
         {"drop": ["mrn", "date"]}, ["mrn", {"time": "date"}, False]),
        (pd.concat([draw(source=1), draw(source=2)]), {"drop": "source"}, [False]),
    ],
)  # fmt: skip
def test_question_lists_the_lines_to_choose_from(tmp_path, frame, options, choices):
    assert list_choices(tmp_path, frame, **options) == choices


@pytest.mark.parametrize("percent", [5, 20, 50])
def test_units_are_drawn_again_until_the_share_is_near_the_one_asked_for(tmp_path, percent):
    for large in range(0, 40, 4):
        patients = np.concatenate([np.full(100, large), np.arange(200) % 40])
        num_tested = len(list_test_rows(tmp_path, draw(patient=patients), test=f"{percent}%"))
        assert 0.5 <= num_tested / (3 * percent) <= 1.75


@pytest.mark.parametrize("options", [{}, {"split_by": False}])
def test_draw_puts_every_class_in_both_sets(tmp_path, options):
    untested = sorted(set(ROWS) - AT_RANDOM)
    labels = np.zeros(SIZE, int)
    labels[untested[:8]], labels[untested[8:10]], labels[sorted(AT_RANDOM)[:3]] = 1, 2, [3, 3, 4]
    arrays, _ = read(tmp_path, draw(y=labels), **options)
    counts = np.bincount(arrays["test_labels"], minlength=5).tolist()
    assert counts[0] in (57, 58) and counts[1] in (1, 2) and counts[2:] == [1, 1, 0]


def test_missing_values_cause_no_refusal_through_the_draw(tmp_path):
    tested, trained = min(AT_RANDOM), min(set(ROWS) - AT_RANDOM)
    _, metadata = read(tmp_path, draw(e=np.where(tested == ROWS, 1.5, np.nan)), missing="mean")
    assert metadata.notes == ('column "e" has no value in any training row, so it is ignored',)
    labels = np.where(np.isin(ROWS, [tested, trained]), 1, 2 * (ROWS % 2))
    _, metadata = read(tmp_path, draw(y=labels, e=np.where(trained == ROWS, np.nan, 1)), missing="drop")
    assert metadata.class_names == ("0", "2")


def generate_table(rng):
    """Return a table with a random choice of the columns that can decide a split, and a row number in `row`."""
    frame = draw_visits("mrn").sort_index() if rng.random() < 0.3 else draw(rng.integers(100))
    extras = {
        "PatientId": rng.integers(50, size=SIZE), "date": DAYS.strftime("%d/%m/%Y"), "lag": frame["a"].shift(),
        "walk": rng.normal(size=SIZE).cumsum(), "grade": rng.integers(4, size=SIZE), "week": ROWS % 5,
        "colour": rng.choice(["red", "blue", "Red "], SIZE), "gaps": np.where(rng.random(SIZE) < 0.2, np.nan, 1.5),
    }  # fmt: skip
    frame = frame.assign(**{name: values for name, values in extras.items() if rng.random() < 0.35})
    if rng.random() < 0.5:
        frame["y"] = rng.choice(4, SIZE, p=[0.6, 0.38, 0.01, 0.01])
    frame = frame.iloc[np.sort(rng.integers(SIZE, size=SIZE))] if rng.random() < 0.3 else frame
    return frame.assign(row=ROWS).reset_index(drop=True)


@pytest.mark.parametrize("seed", range(40))
def test_no_choice_of_features_changes_the_test_rows(tmp_path, seed):
    rng = np.random.default_rng(seed)
    frame = generate_table(rng)
    read(tmp_path, *(frame.iloc[rows] for rows in np.array_split(ROWS, 1 + seed % 2)), features="row", split_by=False)
    candidates = [name for name in frame if name not in ("y", "row", "date", "mrn")]
    results = []
    for attempt in range(6):
        chosen = [name for name in candidates if attempt == 0 or rng.random() < 0.5]
        options = {"missing": ["mean", "drop"][attempt % 2], "features": ["row", *(name.lower() for name in chosen)]}
        options |= {"one_hot": "colour"} if "colour" in chosen else {}
        options |= {"drop": [name for name in frame if name not in (*chosen, "y", "row")]} if attempt == 5 else {}
        options = {key: value for key, value in options.items() if value}
        with suppress(DatasetError):
            arrays, _ = read(tmp_path, **options)
            train, test = (set(arrays[f"{key}_inputs"][:, 0]) for key in ("train", "test"))
            results.append((train, test))
    if not results:  # then the question concerns the table itself
        with pytest.raises(DatasetError, match=re.escape("split_by: false")):
            read(tmp_path, features=["row", "a"])
    assert not {row for train, _ in results for row in train} & {row for _, test in results for row in test}
