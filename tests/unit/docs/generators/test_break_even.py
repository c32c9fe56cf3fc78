"""Tests for the study of slow links: its design, its verdicts and its sentences."""

import math
import re
from dataclasses import replace
from statistics import median

import numpy as np
import pytest
from scipy.stats import ttest_rel

from docs.generators import break_even_page as page
from docs.generators.break_even import (
    TARGETS,
    Point,
    drop_muon,
    find_break_even,
    list_points,
    list_single_workers,
    read_study,
    select_target,
    summarise_times,
)
from docs.generators.published import Selection, read_publication
from docs.generators.replay import choose_headline
from testbed.paths import PROJECT
from testbed.spec.parsing.yaml_loader import read_yaml

SUMMARIES = PROJECT / "results/published"
SWEEP, ALONE, EMULATED = (read_publication(SUMMARIES / f"break-even{end}.json") for end in ("", "-alone", "-virtual"))
RATIOS = (1, 4, 16, 64)


def make_row(label, time):
    """Return ten seeds that take 91% to 109% of a time."""
    times = {seed: time * (0.91 + 0.02 * (seed * len(label) % 10)) for seed in range(21, 31)}
    return summarise_times(label, times, 3600, 20)


def make_sweep(muon, others, publication=SWEEP):
    """Return a sweep in which DiLoCo with Muon and all other entries take these times, at every bandwidth."""
    times = dict.fromkeys(page.NAMES, others) | {"diloco-muon": muon}
    rows = tuple(replace(make_row("several", time), algorithm=label) for label, time in times.items())
    return set_configs(publication, [(values, rows) for values, _ in publication.sweep.configs])


def make_alone(muon, adam):
    """Return a single worker that takes these times with an averaged model, and twice as long without."""
    configs = []
    for optimiser, time in {"SGD": 1.2 * adam, "Adam": adam, "Muon": muon}.items():
        times = {"averaged": time, "latest": 2 * time}
        rows = tuple(replace(make_row("one", value), algorithm=label) for label, value in times.items())
        configs.append(({"optimiser": optimiser}, rows))
    return set_configs(ALONE, configs)


def set_configs(publication, rows_by_values):
    """Replace the configurations of a summary for all targets. Every search selects the same settings."""
    _, summary = publication.sweep.configs[0]
    selection = Selection({"lr": 0.02, "optimizer_options.adamw_lr": 0.003})
    configs = []
    selections = {}
    for values, rows in rows_by_values:
        configs.append((values, replace(summary, experiment=str(values), algorithms=rows)))
        selections[str(values)] = {row.algorithm: selection for row in rows}
    sweep = replace(publication.sweep, configs=tuple(configs))
    return replace(publication, sweep=sweep, other_targets=dict.fromkeys((0.85, 0.86), sweep), selections=selections)


def read_first_cells(table):
    """Return the first cell after the name in each row of a Markdown table."""
    return dict(line.removeprefix("| ").split(" | ")[:2] for line in table.strip().splitlines()[2:])


def get_fastest_time(publication, target):
    configs = select_target(publication, target).configs
    return min(median(row.times.values()) for _, summary in configs for row in summary.algorithms)


def test_both_files_have_the_same_task_seeds_and_budget():
    sweep, alone = (read_yaml(PROJECT / item.file).value for item in (SWEEP, ALONE))
    for settings in (sweep, alone):
        del settings["matrix"], settings["algorithms"]
        settings["tune"] = settings["tune"]["trials"], settings["tune"]["target"]
    assert sweep == alone


def test_diloco_tries_the_same_outer_settings_with_muon():
    for config in read_study(SWEEP.file).configs:
        plain, muon = (config.experiment.searches[label].points for label in ("diloco", "diloco-muon"))
        assert len(plain) == len(muon) == 20
        for key in ("local_steps", "outer_lr", "outer_momentum"):
            assert [point[key] for point in plain] == [point[key] for point in muon]


def test_replay_chooses_the_bandwidth_that_the_readme_quotes():
    """The README quotes the highest speedup, which is that of the highest bandwidth."""
    config, _ = choose_headline(SWEEP, read_study(SWEEP.file), PROJECT)
    assert config.values == {"bandwidth": "8"}


def test_ratio_is_a_transfer_between_ireland_and_sydney_in_steps():
    at_aws4 = 32 * (784 * 64 + 64 + 64 * 10 + 10) / 1.72e6 / 0.3
    expected = {"8": at_aws4 / 8, "2": at_aws4 / 2, "1/2": 2 * at_aws4, "1/8": 8 * at_aws4, "1/32": 32 * at_aws4}
    points = list_points(make_sweep(200, 400), make_row("one", 900), 0.86)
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


@pytest.mark.parametrize("alone", [ALONE, drop_muon(ALONE)], ids=["fastest", "without Muon"])
@pytest.mark.parametrize("target", TARGETS)
def test_published_verdicts_pass_a_paired_t_test(target, alone):
    single = list_single_workers(alone, target)[0].row
    assert single.time.value == get_fastest_time(alone, target)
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


def test_headline_judges_by_the_fastest_single_worker():
    sweep, alone = make_sweep(muon=200, others=500), make_alone(muon=400, adam=1500)
    headline = page.format_break_even_headline(sweep, alone)
    assert "up to 2.0 times as fast with DiLoCo + Muon. Without the Muon optimiser, they do not" in headline
    result = page.format_break_even_result(sweep, alone)
    assert "up to 100 times as long as a training step, and we tried no slower links." in result
    assert "with SGD, Adam and Muon, and it is fastest with Muon." in result
    assert re.search(r"at most 0\.80x \[.*\] over that worker, and 3\.00x \[.*\] over one that also", result)
    assert "200 s instead of 400 s" in result
    assert "None of the other 7 entries reaches 86% significantly sooner" in result


def test_result_gives_the_verdict_at_every_ratio_and_target():
    times = {"8": 200, "2": 400, "1/2": 250, "1/8": 400, "1/32": 900}
    configs = []
    for values, _ in SWEEP.sweep.configs:
        row = replace(make_row("several", times[values["bandwidth"]]), algorithm="diloco")
        configs.append((values, (row,)))
    sweep = set_configs(SWEEP, configs)
    equal = make_sweep(muon=400, others=400).sweep
    sweep = replace(sweep, sweep=equal, other_targets={0.85: sweep.sweep, 0.86: sweep.sweep})
    result = page.format_break_even_result(sweep, make_alone(muon=400, adam=1500))
    assert "takes 0.39 or 6.3 times as long as a training step, " in result
    assert "different if it takes 1.6 or 25 times as long, and slower if it takes 100 times as long." in result
    assert "With a target of 85%, their best speedup is 2.00x." in result
    assert "With a target of 87%, their best speedup is 1.00x, which is not a significant gain." in result


def test_result_of_an_entry_that_is_never_slower():
    configs = []
    for values, _ in SWEEP.sweep.configs:
        row = make_row("several", 200 if values["bandwidth"] in ("8", "2", "1/2") else 400)
        configs.append((values, (replace(row, algorithm="diloco"),)))
    result = page.format_break_even_result(set_configs(SWEEP, configs), make_alone(muon=400, adam=1500))
    assert "a training step, and not significantly different if it takes 25 or 100 times as long." in result


def test_headline_does_not_assume_that_muon_wins():
    summaries = make_sweep(muon=900, others=300), make_alone(muon=900, adam=600)
    headline = page.format_break_even_headline(*summaries)
    assert "up to 2.0 times as fast" in headline and "Muon" not in headline
    assert "fastest with Adam" in page.format_break_even_result(*summaries)


@pytest.mark.parametrize(("time", "is_clear"), [(560, True), (640, False), (900, False), (2000, False)])
def test_a_small_gain_is_no_clear_lead(time, is_clear):
    sweep, alone = make_sweep(muon=time, others=3000), make_alone(muon=900, adam=1500)
    for text in (page.format_break_even_headline(sweep, alone), page.format_break_even_result(sweep, alone)):
        assert ("no clear lead" not in text) == ("up to 1.6 times as fast" in text) == is_clear


def test_tables_also_compare_without_muon_on_either_side():
    summaries = make_sweep(muon=200, others=500), make_alone(muon=400, adam=1500)
    kinds = ("speedups", "speedups-without-muon", "intervals", "intervals-without-muon")
    tables = [read_first_cells(page.TABLES[f"break-even-{kind}"](*summaries)) for kind in kinds]
    assert [table["DiLoCo"] for table in tables] == [
        "*0.80x*",
        "**3.00x**",
        "below 0.39, if any (0.80x)",
        "above 100 (3.00x)",
    ]
    assert [table.get("DiLoCo + Muon") for table in tables] == ["**2.00x**", None, "above 100 (2.00x)", None]


def test_settings_name_the_rate_of_adamw():
    assert "| DiLoCo + Muon | 8 | lr 0.02, adamw_lr 0.003 |" in page.format_settings(make_sweep(200, 500))
    assert page.format_single_workers(make_alone(400, 1500)).count("| Muon |") == 2


def test_verdicts_of_the_engines_are_counted_with_and_without_muon():
    # On virtual, the entries without Muon lose to Adam's worker as well as to Muon's.
    emulated = make_sweep(muon=200, others=2000, publication=EMULATED)
    text = page.format_confirmation(make_sweep(muon=200, others=700), make_alone(muon=400, adam=1200), emulated)
    assert "the same in 16 of 16 cases, and in 0 of 14 if neither" in text


def test_figure_has_the_fastest_worker_with_and_without_muon():
    (axes,) = page.plot_break_even(make_sweep(muon=200, others=500), make_alone(muon=400, adam=1500)).axes
    heights = {line.get_label(): line.get_ydata()[0] for line in axes.lines if len(line.get_ydata())}
    assert heights["DiLoCo + Muon"] == pytest.approx(200)
    assert heights["One worker\n(Muon, averaged model)"] == pytest.approx(400)
    assert heights["One worker without Muon\n(Adam, averaged model)"] == pytest.approx(1500)


def test_engines_are_compared_on_the_same_seeds():
    ((_, summary),) = (item for item in select_target(SWEEP, 0.86).configs if item[0]["bandwidth"] == "2")
    (times,) = (row.times for row in summary.algorithms if row.algorithm == "diloco")
    first = [times[seed] for seed in range(21, 26)]
    cell = f"| DiLoCo | 2 | {median(first):,.0f} s ({min(first):,.0f} to {max(first):,.0f}) |"
    assert cell in page.format_engines(SWEEP, ALONE, EMULATED).replace("*", "")
