"""Tests for the sentences about the default experiment and its single worker."""

from statistics import median

from docs.generators.default_page import AVERAGED, LATEST, format_one_worker_table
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


def test_table_gives_the_median_of_each_entry():
    ((_, summary),) = ALONE.sweep.configs
    times = {row.algorithm: median(row.times.values()) for row in summary.algorithms}
    table = format_one_worker_table(DEFAULT, ALONE)
    assert f"| latest model | {times[LATEST]:.0f} s (" in table
    assert f"| average of its recent models | {times[AVERAGED]:.0f} s (" in table
