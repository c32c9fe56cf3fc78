"""Tests for the tables that are generated from stored summaries."""

from dataclasses import replace

import pytest

from docs import generate_results
from docs.generators.atlas_tables import format_times_by_task
from docs.generators.published import (
    Publication,
)
from docs.generators.published_tables import format_both_scores, format_caption
from docs.generators.time_table import format_time_table
from docs.generators.versions import describe_versions
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.spec.metric import ACCURACY
from testbed.tools.studies.claim_schema import Claim
from testbed.tools.studies.pages.claim_grid import combine_verdicts, format_grid
from testbed.tools.studies.pages.rankings import format_profile_table
from testbed.tools.studies.performance_profile import compute_profiles
from tests.support.manual import PAGES

INF = float("inf")


def make_summary(**times):
    """Summarise five seeds that take 98% to 102% of each time."""
    results = []
    for label, time in sorted(times.items(), key=lambda item: item[1]):
        by_seed = {seed: time * (1 + (seed * len(label) % 5 - 2) / 100) for seed in range(5)}
        estimate, scores = Estimate(time, 0.98 * time, 1.02 * time), {}
        if label == "gossip":
            scores = {"consensus": ScoreOutcome(time, 0.9), "workers": ScoreOutcome(INF, 0.8)}
        reached = 5 if time < INF else 0
        options = {"limit": 100.0, "censored_at": 100.0, "scores": scores}
        results.append(AlgorithmSummary(label, 5, reached, estimate, by_seed, *[None] * 8, **options))
    return Summary("x", ACCURACY, 0.8, 100.0, 0.01, "", tuple(results), (), (), 5 * len(times))


GRID = {"near": make_summary(a=10.0, bb=10.1, gossip=25.0), "far": make_summary(a=40.0, bb=20.0, last=INF)}
SWEEP = SweepSummary("x", tuple(({"network": name}, summary) for name, summary in GRID.items()))


def test_profiles_count_missed_targets_and_eliminated_algorithms_as_unsolved():
    profiles = compute_profiles(SWEEP)
    assert {label: item.ratios for label, item in profiles.items()} == {
        "bb": (1.01, 1), "a": (1, 2), "gossip": (2.5, INF), "last": (INF, INF),
    }  # fmt: skip
    assert [item.score for item in profiles.values()] == pytest.approx([5.99 / 6, 5 / 6, 1.5 / 6, 0])
    assert format_profile_table(SWEEP).splitlines()[2:5] == [
        "| bb | 2 | 2 | 2 | 2 | 2 | 1.00 |",
        "| a | 2 | 1 | 1 | 2 | 2 | 0.83 |",
        "| gossip | 1 | 0 | 0 | 0 | 1 | ≥ 0.25 |",
    ]


def test_time_table_marks_ties_and_shows_both_scores():
    assert format_time_table(GRID).splitlines()[2:] == [
        "| a | **10** | 40 |",
        "| bb | **10.1** | **20** |",
        "| gossip | 25 (own: > 100) |  |",
        "| last |  | > 100 |",
    ]


def test_atlas_tables_separate_the_tasks():
    cells = {("near", "one"): GRID["near"], ("near", "two"): make_summary(last=INF), ("far", "one"): GRID["far"]}
    configs = tuple(({"network": network, "task": task}, summary) for (network, task), summary in cells.items())
    atlas = Publication("x.yaml", "sim", 35, 0, (), {}, {}, SweepSummary("x", configs))
    headers = [line for line in format_times_by_task(atlas).splitlines() if line.startswith(("#", "| Algorithm"))]
    assert headers == [
        "### `one`, seconds to 80%", "| Algorithm | near | far |", "### `two`, seconds to 80%", "| Algorithm | near |",
    ]  # fmt: skip


def test_verdict_covers_the_grid_but_not_the_confirmation():
    claim = Claim(claim="", source="", experiment="", algorithm="bb", faster_than={"a": [2.0, 2.0]})
    row = format_grid(claim, GRID, {"again": GRID["far"]}).splitlines()[2]
    _, claimed, near, far, verdict, again = row[2:-2].split(" | ")
    assert (claimed, near[:5], far[:7], again) == ("2x", "0.99x", "**2.00x", far)
    assert verdict == "partly reproduced (faster in 1 of 2 configurations, and by the claimed factor in 1)"
    claim = claim.model_copy(update={"faster_than": {"gossip": [2.0, 2.0]}})
    assert format_grid(claim, GRID).splitlines()[2][2:-2].split(" | ")[3:] == ["", "reproduced"]
    assert combine_verdicts(["partly reproduced"]) == "partly reproduced"
    assert combine_verdicts(["reproduced"] * 2) == "reproduced"
    assert combine_verdicts(["not reproduced"] * 2) == "not reproduced"


def test_both_scores_are_matched_by_configuration():
    held = Publication("x.yaml", "sim", 35, 0, (), {}, {}, SWEEP)
    configs = (({"network": "far"}, make_summary(a=INF)), ({"network": "near"}, make_summary(a=7.0)))
    averaged = replace(held, sweep=SweepSummary("y", configs), settings=("horizon.score=average",), only=("a",))
    assert format_both_scores(held, averaged).splitlines()[-1] == "| *a, averaged model* | 7 | > 100 |"
    assert averaged.command == "testbed run x.yaml --set horizon.score=average --only a"


def test_caption_names_the_version():
    publication = Publication("x.yaml", "sim", 35, 4, ("0.2.7",), {}, {}, SWEEP)
    assert format_caption(publication) == "*`testbed run x.yaml`: 35 runs on `sim` after 4 trials, with version 0.2.7.*"


def test_summaries_are_named_only_if_their_versions_differ():
    assert describe_versions({"a": ["0.2.7"], "b": ["0.2.7"]}) == "*Measured with version 0.2.7.*"
    text = describe_versions({"a": ["0.2.7"], "b": ["0.2.5", "0.2.6"], "c": ["0.2.7"]})
    assert text == "*Measured with versions 0.2.7 (`a`, `c`); 0.2.5 and 0.2.6 (`b`).*"


def test_pages_match_their_summaries_and_name_their_versions():
    assert generate_results.list_page_problems() == []
    assert not [page for page in PAGES if "**Not measured:**" in page.read_text()]


@pytest.mark.exhaustive
def test_default_is_current_and_no_study_has_other_settings():
    assert generate_results.check() == 0


def test_version_must_be_in_a_table_of_its_own_summary():
    version = generate_results.load("default").versions[0]
    page = f"Version {version}\n<!-- table: results default -->\n<!-- end -->\n"
    assert generate_results.list_unversioned(page) == ["default"]
    page += "<!-- table: versions default -->\n<!-- end -->\n"
    assert generate_results.list_unversioned(generate_results.BLOCK.sub(generate_results.render_block, page)) == []
