"""Tests for the stored study on CIFAR-10."""

import math
from dataclasses import replace

import pytest

from testbed.errors import UserError
from testbed.paths import PROJECT
from testbed.tools.studies.manual.cifar import CifarRun, CifarStudy
from testbed.tools.studies.manual.cifar_page import format_cifar, format_cifar_headline, plot_cifar
from testbed.tools.studies.published import read_publication

RUN = CifarRun("mine", 1, "0.2.7", 1800, [300, 100], 0.7, 4 * 10**9, [0, 100, 1500], [0, 8, 24], [0.1, 0.7, 0.76])
RUNS = [
    RUN,
    replace(RUN, seed=2, target_times=[math.inf, 100], accuracies=[0.1, 0.7, 0.71]),
    replace(RUN, seed=3, target_times=[1200, 100], accuracies=[0.1, 0.7, 0.78], wall_seconds=3600),
]
STUDY = CifarStudy([0.75, 0.65], {"mine": "Mine"}, [], [0.5, 0.8], RUNS)


def test_table_counts_a_missed_target_as_the_longest_time(tmp_path):
    STUDY.write(tmp_path / "study.json")
    default = read_publication(PROJECT / "results/published/default.json")
    text = format_cifar(CifarStudy.read(tmp_path / "study.json"), default)
    assert "| Mine | 3 | 1,200 s (300 s to > 1,500 s) | 100 s | 76.0% | 70.0% | 4 GB |" in text
    assert "version 0.2.7" in text
    assert "30 to 60 minutes each, and 2.0 hours" in text


@pytest.mark.parametrize("fedavg", [900, math.inf])
def test_headline_follows_the_times(fedavg):
    times = {"nbsync": (math.inf, math.inf), "netmax": (math.inf, 200), "adpsgd": (math.inf, 125)}
    times |= {"fedavg": (fedavg, 400), "ssgd": (800, 500), "nbsync-extended": (20, 10)}
    runs = [replace(RUN, label=label, target_times=pair) for label, pair in times.items()]
    text = format_cifar_headline(replace(STUDY, runs=runs))
    assert "65% accuracy 2.5 to 4.0 times as fast" in text
    assert "one seed" in text
    assert "45 MB" in text and "all-reduce" in text
    assert ("Only SSGD reaches 75% in 2 epochs" in text) == math.isinf(fedavg)


def test_figure_has_every_seed_and_the_plain_loop():
    by_time, by_epoch = ([line.get_xydata().tolist() for line in axes.lines] for axes in plot_cifar(STUDY).axes)
    for accuracy in (0.76, 0.71, 0.78):
        assert [[100, 0.7], [1500, accuracy]] in by_time
        assert [[8, 0.7], [24, accuracy]] in by_epoch
    assert [[1, 0.5], [2, 0.8]] in by_epoch


def test_invalid_summary_is_refused(tmp_path):
    (tmp_path / "study.json").write_text('{"runs": [{}]}')
    with pytest.raises(UserError, match="not a valid summary"):
        CifarStudy.read(tmp_path / "study.json")


def test_published_ssgd_agrees_with_the_plain_loop():
    study = CifarStudy.read(PROJECT / "results/published/cifar.json")
    assert study.compute_accuracy("ssgd") == pytest.approx(study.plain[-1], abs=0.015)
