"""Tests for the sentences about the default experiment and its single worker."""

from dataclasses import replace
from statistics import median

from docs.generators.default_page import AVERAGED, LATEST, format_one_worker, format_one_worker_table
from docs.generators.published import read_publication
from testbed.paths import PROJECT
from testbed.spec.parsing.yaml_loader import read_yaml

DEFAULT = read_publication(PROJECT / "results/published/default.json")
ALONE = read_publication(PROJECT / "results/published/default-centralised.json")


def test_single_worker_has_the_settings_and_the_search_of_the_default():
    default = read_yaml(PROJECT / DEFAULT.file).value
    alone = read_yaml(PROJECT / ALONE.file).value
    search = read_yaml(PROJECT / "experiments/protocol/default-tuning.yaml").value["tune"]
    del search["space"]
    assert alone.pop("tune") == search
    del default["algorithms"], alone["algorithms"]
    assert alone == default


def test_sentence_and_table_give_the_median_of_each_entry():
    ((_, summary),) = ALONE.sweep.configs
    times = {row.algorithm: median(row.times.values()) for row in summary.algorithms}
    assert f"takes {times[LATEST]:.0f} s, or {times[AVERAGED]:.0f} s if its recent" in format_one_worker(DEFAULT, ALONE)
    assert f"| latest model | {times[LATEST]:.0f} s (" in format_one_worker_table(DEFAULT, ALONE)


def test_single_worker_is_not_called_faster_if_it_has_the_same_times():
    ((_, default),) = DEFAULT.sweep.configs
    ((values, summary),) = ALONE.sweep.configs
    rows = tuple(replace(default.ranked[0], algorithm=label) for label in (LATEST, AVERAGED))
    sweep = replace(ALONE.sweep, configs=((values, replace(summary, algorithms=rows)),))
    assert "is not clearly faster" in format_one_worker(DEFAULT, replace(ALONE, sweep=sweep))
    assert "is faster" in format_one_worker(DEFAULT, ALONE)
