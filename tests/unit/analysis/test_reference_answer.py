"""The ranking, the intervals and the verdict of drawn experiments equal those of a plain reference."""

import math
from collections import Counter
from dataclasses import astuple, replace
from itertools import permutations
from random import Random

import pytest

from testbed.analysis.checks.control import check_control
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.algorithm_summary import compute_estimate
from testbed.analysis.measures.inference.contenders import choose_seed_counts
from testbed.analysis.measures.inference.final_scores import compute_lead, compute_lead_interval
from testbed.analysis.measures.inference.significance import compute_speedup, compute_speedup_interval
from testbed.analysis.measures.summary import Verdict
from tests.support import reference_statistics as statistics
from tests.support.drawn_results import CONTROL, REFERENCE
from tests.support.drawn_summaries import build_case, list_cases
from tests.support.reference_answer import round_down

ROW_FIELDS = (
    "algorithm", "num_seeds", "num_reached", "time", "times", "final", "finals", "limit", "censored_at", "censored",
    "resolution", "is_control", "pools_data", "sequential", "stopped_by", "identical_to", "diverged_seeds",
)  # fmt: skip


def list_labels(rows):
    return [row.algorithm for row in rows]


def list_names(entries):
    return [entry.label for entry in entries]


def are_close(values, expected):
    """Compare tuples or None, faster than `pytest.approx`."""
    if values is None or expected is None:
        return values is expected
    return all(math.isclose(a, b, rel_tol=1e-7, abs_tol=1e-9) for a, b in zip(values, expected, strict=True))


def test_experiments_cover_every_verdict_and_number_of_seeds():
    kinds = Counter((answer.verdict, answer.experiment.has_target) for answer, _ in list_cases())
    assert {verdict for verdict, _ in kinds} == set(Verdict) - {Verdict.NOT_LEARNED}
    assert len(kinds) == 14  # only a target can be missed, or leave the answer undecided
    assert min(kinds.values()) >= 5
    assert {len(answer.first.times) for answer, _ in list_cases()} == set(range(1, 13))


def test_verdicts():
    for number, (answer, summary) in enumerate(list_cases()):
        assert summary.verdict == answer.verdict, number
        assert list_labels(summary.contenders) == list_names(answer.contenders), number
        assert list_labels(summary.leaders) == list_names(answer.leaders), number
        assert list_labels(summary.winners) == list_names(answer.winners), number
        assert list_labels(summary.stopped_rivals) == list_names(answer.stopped), number
        assert list_labels(summary.unresolved) == list_names(answer.unresolved), number
        assert list_labels(summary.winning_rows) == [CONTROL] * answer.control_wins + list_names(answer.winners), number
        assert summary.is_shown_tie == answer.is_shown_tie, number
        assert summary.is_settled == answer.is_settled, number
        assert summary.has_one_seed == any(len(entry.times) == 1 for entry in answer.ranked), number
        assert any(result.is_isolated and result.num_reached for result in summary.algorithms) == bool(
            answer.control and answer.control.num_reached
        ), number
        for row, entry in zip(summary.ranked[1:], answer.ranked[1:], strict=True):
            assert summary.get_verdict(row) == answer.judge_pair(entry), number


def test_estimates_and_bounds():
    for number, (answer, summary) in enumerate(list_cases()):
        for row, entry in zip(summary.algorithms, answer.order, strict=True):
            times = entry.time, entry.low, entry.high
            pairs = zip(times, entry.earliest, strict=True)
            bounds = [time if math.isfinite(time) else round_down(bound) for time, bound in pairs]
            finals = [answer.experiment.convert(score) for score in entry.finals.values()]
            assert astuple(compute_estimate(row.times.values())) == times, number
            assert are_close(astuple(row.bounds), bounds), number
            assert are_close(astuple(compute_estimate(finals, "mean")), statistics.estimate_mean(finals)), number


def test_leads_and_their_intervals():
    for number, (answer, summary) in enumerate(list_cases()):
        pairs = list(permutations(zip(summary.algorithms, answer.order, strict=True), 2))
        for (row, entry), (other_row, other) in Random(number).sample(pairs, min(2, len(pairs))):
            assert summary.is_ahead(row, other_row) == answer.is_ahead(entry, other), number
            if answer.experiment.has_target:
                interval = answer.estimate_speedup(entry, other, answer.interval)
                assert are_close(compute_speedup_interval(row, other_row), interval), number
                check_speedup(compute_speedup(row, other_row), answer, entry, other)
                continue
            lead, margin = statistics.estimate_difference(entry.finals, other.finals)
            interval = (lead - margin, lead + margin) if math.isfinite(margin) else (-math.inf, math.inf)
            assert are_close(compute_lead_interval(row, other_row, summary.metric), interval), number
            assert math.isnan(lead) or are_close([compute_lead(row, other_row, summary.metric)], [lead]), number


def check_speedup(speedup, answer, entry, base):
    """A miss gives a bound, unless those runs ended before the others reached the target."""
    if any(math.isinf(one.time) and one.bound < other.time for one, other in ((entry, base), (base, entry))):
        assert speedup is None
    else:
        assert speedup.factor == base.bound / entry.bound
        assert speedup.bound == ">" * math.isinf(base.time) + "<" * math.isinf(entry.time)
        interval = None if speedup.bound else answer.estimate_speedup(entry, base, answer.interval)
        assert are_close(speedup.interval, interval)


def test_further_seeds():
    num_continued = 0
    for number, (answer, summary) in enumerate(list_cases()):
        if answer.experiment.rule:
            rng = Random(number)
            limits = {entry.label: len(entry.times) + rng.randrange(3) for entry in answer.ranked if rng.random() < 0.2}
            counts = choose_seed_counts(summary.ranked, summary.resolution, limits)
            assert counts == answer.choose_seed_counts(limits), number
            num_continued += bool(counts)
    assert num_continued > 20
    assert choose_seed_counts([], 1.0, {}) == {}


def test_reference_changes_neither_the_verdict_nor_the_warnings():
    num_ahead = 0
    for number, (answer, summary) in enumerate(list_cases()):
        if reference := answer.entries.get(REFERENCE):
            runs = {label: runs for label, runs in answer.experiment.runs.items() if label != REFERENCE}
            _, without = build_case(replace(answer.experiment, runs=runs))
            assert (summary.verdict, summary.caveats) == (without.verdict, without.caveats), number
            num_ahead += answer.is_ahead(reference, answer.first)
    assert num_ahead > 10


def select_varied_cases():
    """Return the first case of each verdict and of each unusual setting, with and without a target."""
    numbers = {}
    for number, (answer, _) in enumerate(list_cases()):
        experiment = answer.experiment
        features = {
            answer.verdict: len(answer.ranked) > 1,
            "sequential": experiment.rule and len(experiment.runs) > len(answer.ranked) > 2,
            "pending": experiment.has_pending and experiment.rule,
            "diverged": answer.ranked[-1].diverged and experiment.is_loss,
            "diverged with a good mean": answer.ranked[-1].diverged and answer.ranked[-1].final > answer.first.final,
            "identical": any(map(answer.find_original, answer.ranked)),
            "reference": REFERENCE in answer.entries and answer.is_ahead(answer.entries[REFERENCE], answer.first),
            "unsustained": len(set(answer.first.censored.values())) > 2,
            "earlier baseline": answer.baseline not in (None, answer.ranked[-1]),
        }
        for name in filter(features.get, features):
            numbers.setdefault((name, experiment.has_target), number)
    return sorted(set(numbers.values()))


def test_comparison_of_the_curves_has_the_same_rows():
    cases = list_cases()
    for number in select_varied_cases():
        answer, expected = cases[number]
        comparison = Comparison(answer.experiment.build_results(), caveats=())
        summary = comparison.summary
        for name in ("verdict", "baseline", "resolution", "unfinished", "sustain", "budget", "target", "metric"):
            assert getattr(summary, name) == getattr(expected, name), (number, name)
        for row, expected_row in zip(summary.algorithms, expected.algorithms, strict=True):
            for name in ROW_FIELDS:
                assert getattr(row, name) == getattr(expected_row, name), (number, name)
            for score, outcome in expected_row.scores.items():
                assert astuple(row.scores[score])[:2] == pytest.approx((outcome.time, outcome.final)), number
            if row.is_ranked and answer.baseline:
                check_speedup(row.speedup, answer, answer.entries[row.algorithm], answer.baseline)
        severities = [caveat.severity for caveat in check_control(comparison)]
        assert severities == [caveat.severity for caveat in expected.caveats], number
