"""Tests for the stored predictions of real measurements, and for the README's headline figures."""

import re
from dataclasses import replace

import pytest

from docs.generators.highlights import (
    _format_fidelity,
    _format_nbsync,
    _format_netmax,
    compare_speed,
    format_speedup_range,
)
from docs.generators.learning import LearningCurve, LearningResults, format_frameworks, format_mnist
from docs.generators.published import read_publication
from docs.generators.real_networks import (
    MeasurementSet,
    Predictions,
    format_prediction_groups,
    format_predictions,
    format_sensitive_predictions,
)
from testbed.analysis.measures.inference.speedup import Speedup
from tests.support.orphans import ROOT

SETS = [
    MeasurementSet("near", "link rate", {"a": [100, 98, 120], "b": [50, 52, 50], "c": [10, 10, 5]}),
    MeasurementSet("far", "ideal ring", {"d": [4, 5, 2], "e": [4, 2, 3]}),
]


def test_table_gives_the_median_absolute_error_and_the_signed_range():
    assert format_predictions(Predictions(SETS)).splitlines()[2:] == [
        "| near | 3 | 2.0% (-2% to +4%) | 20% (-50% to +20%): link rate |",
        "| far | 2 | 38% (-50% to +25%) | 38% (-50% to -25%): ideal ring |",
        "| all | 5 | 4.0% (-50% to +25%) | 25% (-50% to +20%) |",
    ]


def test_stored_predictions_have_the_version_of_each_set(tmp_path):
    sets = [replace(SETS[0], version="0.2.7"), replace(SETS[1], version="0.2.5")]
    Predictions(sets).write(tmp_path / "x.json")
    stored = Predictions.read(tmp_path / "x.json")
    assert stored.sets == sets
    assert stored.versions == ["0.2.5", "0.2.7"]


def test_sensitive_point_has_its_range():
    predictions = Predictions([replace(SETS[0], unit="ms", samples={"b": [60, 47.5, 52]}), SETS[1]])
    assert format_sensitive_predictions(predictions).splitlines()[2:] == ["| b | ms | 50 | 52 | 47.5 to 60 |"]


def test_headline_has_no_reservation_if_all_points_crossed_a_real_wan():
    assert "Only" not in _format_fidelity(Predictions([replace(item, is_real_wan=True) for item in SETS]))


def test_headline_and_groups_count_points():
    predictions = Predictions([replace(SETS[0], informed_design=True), replace(SETS[1], is_real_wan=True)])
    headline = _format_fidelity(predictions)
    assert headline.startswith("The median error is 4.0% over 5 published measurements, and the worst is 50%.")
    assert headline.endswith("Only 2 crossed a real WAN.")
    assert format_prediction_groups(predictions).splitlines()[2:] == [
        "| informed the design | 3 | 2.0% (-2% to +4%) | 0 |",
        "| are in neither group | 2 | 38% (-50% to +25%) | 2 |",
        "| crossed a real WAN | 2 | 38% (-50% to +25%) | 2 |",
    ]


def test_learning_tables_compare_common_rounds_without_start_up(tmp_path):
    builtin = LearningCurve([0, 2, 4, 9], [0.1, 0.9, 0.96, 0.95])
    curves = {"fedavg": builtin, "allreduce": builtin}
    curves["flower"] = LearningCurve([10, 16, 20], [0.1, 0.9, 0.961])
    curves["ddp"] = LearningCurve([5, 8], [0.1, 0.9])
    LearningResults(curves, [builtin], {"a/b": {"97%": 7}}, ["0.2.7"]).write(tmp_path / "x")
    stored = LearningResults.read(tmp_path / "x")
    assert "| 1 of 2 | 5.00 s | 2.00 s | 2.5 |" in format_frameworks(stored)
    assert "| 1 of 1 | 3.00 s | 2.00 s | 1.5 |" in format_frameworks(stored)
    assert "seed 1 | 1 | 2 | 2 | over 3 |" in format_mnist(stored)
    assert format_mnist(stored).endswith("| 7 |\n")


@pytest.mark.parametrize(
    ("speedups", "text"),
    [
        ([Speedup(3.31), None, Speedup(0.59)], "0.59 to 3.31"),
        ([Speedup(2.001), Speedup(1.999)], "2.00"),
        ([Speedup(1.2), Speedup(0.5, "<")], "at most 1.20"),
        ([Speedup(1.2), Speedup(4.0, ">")], "at least 1.20"),
    ],
)
def test_range_is_open_where_a_time_is_censored(speedups, text):
    assert format_speedup_range(speedups) == text


@pytest.mark.parametrize(
    ("factors", "text"),
    [
        ([0.5, 0.9], "slower than X: 0.50 to 0.90 times as fast"),
        ([3, 0.5], "sometimes slower and sometimes faster than X: 0.50 to 3.00 times as fast"),
        ([1, 2], "1.00 to 2.00 times as fast as X"),
    ],
)
def test_ratio_below_one_is_called_slower(factors, text):
    assert compare_speed([None, *map(Speedup, factors)], "X") == text


@pytest.mark.parametrize(
    ("engine", "method"), [("sim", "in simulation"), ("virtual", "in emulation"), ("hosts", "on a real network")]
)
def test_headline_names_the_engine_of_its_study(engine, method):
    for name, format_headline in {"nbsync-grid": _format_nbsync, "netmax-classes": _format_netmax}.items():
        study = read_publication(ROOT / "results" / "published" / f"{name}.json")
        assert f" {method}. " in format_headline(replace(study, engine=engine))


def list_headlines(page):
    section = (ROOT / page).read_text().split("## Headline figures\n")[1].split("\n## ")[0]
    return re.findall(r"^\| \[.+", section, re.MULTILINE)


def test_readme_has_at_most_five_short_headlines():
    headlines = list_headlines("README.md")
    assert 0 < len(headlines) <= 5
    assert [headline for headline in headlines if len(headline.split()) > 40] == []


def test_artefact_page_links_to_the_values_of_each_headline():
    """`test_headline_figures_match_manual` checks that the linked page has those values."""
    readme = [re.search(r"\(docs/([^)]+)\)", row)[1] for row in list_headlines("README.md")]
    artefact = [re.search(r"\]\(([^)]+)\)", row)[1] for row in list_headlines("docs/artefact.md")]
    assert sorted(readme) == sorted(artefact)
