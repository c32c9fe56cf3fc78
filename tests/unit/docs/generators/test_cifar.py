"""Tests for the stored studies on CIFAR-10."""

import math
import re
from dataclasses import replace

import pytest
import yaml

from docs.generators.cifar import ONE_WORKER, CifarRun, CifarStudy
from docs.generators.cifar_page import (
    format_cifar,
    format_cifar_headline,
    format_equal_time,
    format_equal_time_headline,
    plot_cifar,
    plot_equal_time,
)
from docs.generators.published import read_publication
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS, PROJECT, list_custom_templates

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


def make_study(accuracies):
    runs = [replace(RUN, label=label, accuracies=[0.1, 0.7, accuracy]) for label, accuracy in accuracies.items()]
    return replace(STUDY, names={label: label.upper() for label in accuracies}, runs=runs)


def test_merge_replaces_only_repeated_runs_and_ranks_by_mean_accuracy():
    merged = STUDY.merge(make_study({"mine": 0.5, "low": 0.70, "high": 0.72}))
    assert [run.accuracies[-1] for run in merged.get_runs("mine")] == [0.5, 0.71, 0.78]
    assert list(merged.names) == ["high", "low", "mine"]  # the mean of "mine" is 66.3%, and its median 71%


def test_merge_refuses_other_targets_and_seeds_with_other_settings():
    with pytest.raises(UserError, match="different targets"):
        STUDY.merge(replace(STUDY, targets=[0.8, 0.65]))
    first = replace(STUDY, runs=[replace(RUN, settings="a", deadline=1500)])
    with pytest.raises(UserError, match="different deadlines"):
        first.merge(replace(STUDY, names={"short": "Short"}, runs=[replace(RUN, label="short", deadline=150)]))
    with pytest.raises(UserError, match="seeds of mine have different settings"):
        first.merge(replace(STUDY, runs=[replace(RUN, seed=2, settings="b")]))
    assert first.merge(replace(STUDY, runs=[replace(RUN, settings="b")])).runs[0].settings == "b"


def test_published_schedules_end_at_the_deadline():
    for run in CifarStudy.read(PROJECT / "results/published/cifar-equal-time.json").runs:
        assert run.cosine_epochs * run.times[-1] / run.epochs[-1] == pytest.approx(1200, rel=0.1)


def test_table_and_figure_at_equal_time_have_every_seed():
    row = "| Mine | 3 | 75.0% (71.0% to 78.0%) | 70.0% | 1,200 s (300 s to > 1,500 s) | 100 s | 24.0 | 4 GB |"
    assert row in format_equal_time(STUDY)
    (axes,) = plot_equal_time(STUDY).axes
    ends = [line.get_xydata()[-1].tolist() for line in axes.lines if len(line.get_xydata())]
    assert ends == [[1500, 0.76], [1500, 0.71], [1500, 0.78]]


@pytest.mark.parametrize(
    ("netmax", "leaders", "control"),
    [
        (0.741, "ADPSGD, with 76.0%", "more accurate"),
        (0.755, "ADPSGD and NETMAX, with 76.0% and 75.5%", "more accurate"),
        (0.785, "NETMAX, with 78.5%", "as accurate"),
        (0.795, "NETMAX, with 79.5%", "less accurate"),
    ],
)
def test_headline_at_equal_time_claims_no_lead_below_one_point(netmax, leaders, control):
    study = make_study({ONE_WORKER: 0.78, "adpsgd": 0.76, "netmax": netmax, "nbsync": 0.7, "allreduce": 0.6})
    expected = f"{leaders} after 25 minutes. One worker with all the data is {control}."
    assert format_equal_time_headline(study) == expected


@pytest.mark.parametrize(
    ("finals", "is_ahead"),
    [
        ([0.72, 0.74, 0.76], True),  # the ranges overlap, but every seed gains two points
        ([0.75, 0.90, 0.75], True),  # the t interval includes 0, but the ranges are disjoint
        ([0.76, 0.74, 0.72], False),  # the seeds gain 6, 2 and -2 points
        ([0.705, 0.725, 0.745], False),  # every seed gains only half a point
    ],
)
def test_lead_needs_a_significant_gain_or_disjoint_ranges(finals, is_ahead):
    runs = [
        replace(RUN, label=label, seed=seed, accuracies=[final])
        for label, values in {"first": finals, "other": [0.70, 0.72, 0.74]}.items()
        for seed, final in enumerate(values, 1)
    ]
    assert replace(STUDY, runs=runs).is_ahead("first", "other") == is_ahead
    assert replace(STUDY, runs=[*runs[1:], runs[0]]).is_ahead("first", "other") == is_ahead


def test_lead_of_exactly_one_point_counts_despite_rounding():
    assert make_study({"netmax": 0.57, "adpsgd": 0.56}).is_ahead("netmax", "adpsgd")


def test_template_at_equal_time_has_the_pace_and_all_settings_but_the_rates_of_the_study_at_equal_epochs():
    def read_entries(template):
        entries = yaml.safe_load(list_custom_templates()[template].read_text())["algorithms"]
        entries = {settings.get("label", name): settings for entry in entries for name, settings in entry.items()}
        return {label: settings | {"lr": None} for label, settings in entries.items()}

    old, new = read_entries("cifar"), read_entries("cifar-equal-time")
    epochs = {label: float(settings.pop("lr_cosine").removesuffix(" epochs")) for label, settings in new.items()}
    assert new.pop("allreduce") == old["ssgd"]
    study = CifarStudy.read(PROJECT / "results/published/cifar.json")
    for label, settings in new.items():
        assert settings == old[label]
        for run in study.get_runs(label):
            assert epochs[label] * run.times[-1] / run.epochs[-1] == pytest.approx(1200, rel=0.1)


def test_table_of_rates_agrees_with_the_files_and_the_summaries():
    entries = yaml.safe_load(list_custom_templates()["cifar-equal-time"].read_text())["algorithms"]
    rates = {label: settings["lr"] for entry in entries for label, settings in entry.items()}
    alone = yaml.safe_load((EXPERIMENTS / "protocol/cifar-equal-time-alone.yaml").read_text())
    rates[ONE_WORKER] = alone["workload"]["lr"]

    published = PROJECT / "results/published"
    study = CifarStudy.read(published / "cifar-equal-time.json")
    rows = {(study.names[run.label], f"**{rates[run.label]}**"): run for run in study.runs if run.seed == 1}
    for file in (published / "cifar-rates").glob("*.json"):
        run = CifarStudy.read(file).runs[0]
        rows[study.names[run.label], file.stem.removeprefix(f"{run.label}-")] = run

    page = (EXPERIMENTS / "protocol/README.md").read_text()
    table = re.findall(r"^\| (.+) \| (\S+) \| `virtual` \| (\S+%) \|$", page, re.MULTILINE)
    assert set(table) == {(name, rate, f"{run.accuracies[-1]:.1%}") for (name, rate), run in rows.items()}
