"""Tests for the study of slow links: its design, its verdicts and its sentences."""

import math
import runpy
from dataclasses import replace
from statistics import median

import numpy as np
import pytest
from scipy.stats import ttest_rel

from docs.generators import break_even_page as page
from docs.generators.break_even import (
    TARGETS,
    PlainLoop,
    Point,
    find_break_even,
    list_points,
    list_single_workers,
    select_target,
    summarise_times,
)
from testbed.paths import PROJECT
from testbed.spec.parsing.yaml_loader import read_yaml
from testbed.tools.studies.published import read_publication

SUMMARIES = PROJECT / "results/published"
SWEEP, ALONE, EMULATED = (read_publication(SUMMARIES / f"break-even{end}.json") for end in ("", "-alone", "-virtual"))
LOOP = PlainLoop.read(SUMMARIES / "break-even-muon.json")
RATIOS = (1, 4, 16, 64)


def make_row(label, time):
    """Return ten seeds that take 91% to 109% of a time."""
    times = {seed: time * (0.91 + 0.02 * (seed * len(label) % 10)) for seed in range(21, 31)}
    return summarise_times(label, times, 3600, 20)


def set_times(publication, time):
    """Give every entry of every configuration the same times to 86%."""
    sweep = publication.other_targets[0.86]
    configs = []
    for values, summary in sweep.configs:
        rows = tuple(replace(make_row("one", time), algorithm=row.algorithm) for row in summary.algorithms)
        configs.append((values, replace(summary, algorithms=rows)))
    return replace(publication, other_targets={0.86: replace(sweep, configs=tuple(configs))})


def get_fastest_time(publication, target):
    configs = select_target(publication, target).configs
    return min(median(row.times.values()) for _, summary in configs for row in summary.algorithms)


def test_both_files_have_the_same_task_seeds_and_budget():
    sweep, alone = (read_yaml(PROJECT / item.file).value for item in (SWEEP, ALONE))
    for settings in (sweep, alone):
        del settings["matrix"], settings["algorithms"]
        settings["tune"] = settings["tune"]["trials"], settings["tune"]["target"]
    assert sweep == alone


def test_ratio_is_a_transfer_between_ireland_and_sydney_in_steps():
    at_aws4 = 32 * (784 * 64 + 64 + 64 * 10 + 10) / 1.72e6 / 0.3
    expected = {"8": at_aws4 / 8, "2": at_aws4 / 2, "1/2": 2 * at_aws4, "1/8": 8 * at_aws4, "1/32": 32 * at_aws4}
    points = list_points(SWEEP, make_row("one", 900), 0.86)
    assert list(points) == list(page.NAMES)
    for items in points.values():
        assert [point.bandwidth for point in items] == list(expected)
        assert [point.ratio for point in items] == pytest.approx(list(expected.values()))


@pytest.mark.parametrize(
    ("times", "expected", "text"),
    [
        ((400, 600, 900, 2000), (4, 64), "4 to 64"),
        ((400, 600, 2000, math.inf), (4, 16), "4 to 16"),
        ((400, 400, 400, 900), (16, None), "above 16"),
        ((900, math.inf, math.inf, math.inf), (None, 4), "below 4, if any"),
        ((900, 910, 890, 900), (None, None), "unknown"),
        ((2000, 400, 900, 900), (4, 1), "none: slower at 1, but faster at 4"),
    ],
)
def test_break_even_ends_at_the_significant_points(times, expected, text):
    single = make_row("one", 900)
    points = [Point("", ratio, make_row("several", time), single) for ratio, time in zip(RATIOS, times, strict=True)]
    assert find_break_even(points) == expected
    assert page.format_interval(points) == text


@pytest.mark.parametrize("target", TARGETS)
def test_published_verdicts_pass_a_paired_t_test(target):
    single = list_single_workers(ALONE, target)[0].row
    assert single.time.value == get_fastest_time(ALONE, target)
    num_checked = 0
    for points in list_points(SWEEP, single, target).values():
        for point in points:
            logs = np.log([[row.times[seed] for seed in range(21, 31)] for row in (point.entry, single)])
            if np.isfinite(logs).all():
                test = ttest_rel(*logs)
                if point.is_faster or point.is_slower:
                    assert test.pvalue < 0.05 and (test.statistic < 0) == point.is_faster
                    num_checked += 1
                else:  # the verdict also allows for the time between two evaluations
                    assert test.pvalue > 0.002
    assert num_checked


def test_headline_divides_the_fastest_times_of_both_files():
    factor = get_fastest_time(ALONE, 0.86) / get_fastest_time(SWEEP, 0.86)
    assert f"up to {factor:.1f} times as fast" in page.format_break_even_headline(SWEEP, ALONE, LOOP)


def test_a_small_gain_has_no_headline():
    alone = set_times(ALONE, 900)
    assert "1.6 times as fast" in page.format_break_even_headline(set_times(SWEEP, 560), alone, LOOP)
    assert page.format_break_even_headline(set_times(SWEEP, 640), alone, LOOP) == ""
    assert page.format_break_even_result(set_times(SWEEP, 640), alone, LOOP).startswith("**At no bandwidth")


@pytest.mark.parametrize(("time", "words"), [(200, "faster than"), (405, "as fast as"), (700, "still slower than")])
def test_muon_is_as_fast_only_if_neither_is_significantly_faster(time, words):
    loop = PlainLoop({}, {("muon", 0.86): make_row("m", time)})
    headline = page.format_break_even_headline(set_times(SWEEP, 400), set_times(ALONE, 900), loop)
    assert f"one worker is {words} these eight" in headline


@pytest.mark.parametrize(("time", "is_slower"), [(200, True), (405, False), (700, False)])
def test_ratios_are_listed_if_muon_is_significantly_faster(time, is_slower):
    loop = PlainLoop({}, {(name, 0.86): make_row("m", time) for name in ("muon", "nesterov")})
    text = page.format_muon(set_times(SWEEP, 400), set_times(ALONE, 900), loop)
    assert ("At ratios of 0.39, 1.6, 6.3, 25 and 100," in text) == ("significantly slower" in text) == is_slower


def test_engines_are_compared_on_the_same_seeds():
    ((_, summary),) = (item for item in select_target(SWEEP, 0.86).configs if item[0]["bandwidth"] == "2")
    (times,) = (row.times for row in summary.algorithms if row.algorithm == "diloco")
    first = [times[seed] for seed in range(21, 26)]
    cell = f"| DiLoCo | 2 | **{median(first):.0f} s ({min(first):.0f} to {max(first):.0f})** |"
    assert cell in page.format_engines(SWEEP, ALONE, EMULATED)


def test_plain_loop_needs_three_evaluations_in_a_row():
    measure_times = runpy.run_path(str(PROJECT / "experiments/break-even/muon.py"))["measure_times"]
    accuracies = [0.80, 0.86, 0.86, 0.85, 0.86, 0.87, 0.87, 0.86]
    assert measure_times(iter(accuracies)) == {0.85: 40, 0.86: 100, 0.87: math.inf}
