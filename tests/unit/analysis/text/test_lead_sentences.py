"""Each sentence about a lead or a tie is checked against the seeds' times."""

import math
import random
import re
from collections import Counter
from dataclasses import replace
from statistics import median

import numpy as np
import pytest
from scipy import stats

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, compute_estimate
from testbed.analysis.measures.summary import Summary, Verdict
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.headline import format_headline
from testbed.analysis.text.outcomes import format_verdict
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.runner.reporting.next_steps import list_settling_steps
from testbed.spec.metric import ACCURACY


def summarise_counts(counts: dict[str, list[float]], interval: float) -> Summary:
    """Summarise runs that met the target after these numbers of evaluation intervals."""
    horizon = 1000 * interval
    unknown = dict.fromkeys(
        ["speedup", "total_bytes", "bytes_to_target", "rounds", "samples", "final", "replicas", "phase_fractions"]
    )
    rows = []
    for label in sorted(counts, key=lambda label: (label == "local", median(counts[label]))):
        times = {seed: count * interval for seed, count in enumerate(counts[label])}
        num_reached = sum(map(math.isfinite, times.values()))
        row = AlgorithmSummary(label, len(times), num_reached, compute_estimate(times.values()), times, **unknown)
        rows.append(replace(row, limit=horizon, censored_at=horizon, resolution=interval, is_control=label == "local"))
    return Summary("demo", ACCURACY, 0.8, horizon, interval, "", tuple(rows), (), (), 0)


def advise(summary: Summary) -> str:
    steps = list_settling_steps(SweepSummary("demo", (({}, summary),)))
    return "".join(f"{step.key}={step.value}" for step in steps)


def draw_counts(rng: random.Random) -> list[list[float]]:
    """Draw the times of two algorithms in evaluation intervals, the faster one first."""
    num_seeds = rng.randint(1, 12)
    start = rng.choice([1, 2, 3, rng.randint(4, 200)])
    spread = rng.choice([0, 1, 3, start])
    samples = []
    for offset in (0, rng.choice([0, 1, 2, 5, start])):
        counts = [start + offset + rng.randint(0, spread) for _ in range(num_seeds)]
        if num_seeds > 2 and rng.random() < 0.2:
            counts[-1] *= rng.choice([1.0, 2.0, math.inf])
        samples.append(counts)
    return sorted(samples, key=median)


def is_within_a_tenth(first: list[float], second: list[float]) -> bool:
    if math.inf in first + second:
        return median(second) <= 1.1 * median(first)
    logs = np.log(np.divide(second, first))
    return abs(logs.mean()) + stats.t.ppf(0.975, len(logs) - 1) * stats.sem(logs) <= math.log(1.1)


@pytest.mark.slow
def test_sentences_are_true_and_ignore_rounding_errors():
    rng = random.Random(1)
    seen = Counter()
    for _ in range(600):
        first, second = draw_counts(rng)
        summary = summarise_counts({"a": first, "b": second}, 0.1)
        exact = summarise_counts({"a": first, "b": second}, 1.0)
        assert format_verdict(summary) == format_verdict(exact), (first, second)
        assert len(summary.unresolved) == len(exact.unresolved), (first, second)

        text = f"{format_headline(summary)} {format_verdict(summary)} {advise(summary)}"
        gap = median(second) - median(first)
        if re.search(r"\btie\b", text):
            seen["tie"] += 1
            assert first == second or is_within_a_tenth(first, second), text
        claims = {
            "lead holds in": max(first) < min(second),
            "statistically significant": gap > 1 and len(first) > 1,
            "by the first evaluation": median(second) < 2,
            "within one evaluation": gap <= 1,
            "too long to tell": gap <= 1 and "evaluate_every" in text and "seeds=" not in text,
            "too close to call with": (gap <= 1 or min(second) <= max(first)) and "seeds=auto" in text,
        }
        for phrase, is_true in claims.items():
            if phrase in text:
                seen[phrase] += 1
                assert is_true, (text, first, second)
    assert seen.keys() == {"tie", *claims}


def test_a_gap_of_one_evaluation_is_never_a_lead():
    for count in range(1, 201):
        assert summarise_counts({"a": [count], "b": [count + 1]}, 0.1).verdict is Verdict.TIE


def test_a_lost_seed_outside_the_interval_of_the_median_counts():
    summary = summarise_counts({"a": [15, 16, 15] * 3 + [35], "b": [18, 19] * 4 + [18, 18]}, 2.0)
    assert format_headline(summary).endswith("The lead is uncertain.")


@pytest.mark.parametrize("first", ["a", "local"])
def test_first_evaluation_asks_for_a_shorter_interval(first):
    summary = summarise_counts({first: [1] * 3, "b": [1.02] * 3}, 18.0)
    assert "The evaluation interval, 18 s, is too long" in format_headline(summary)
    assert advise(summary) == "horizon.evaluate_every=0.2 s"


def test_sweep_with_one_seed_has_no_clear_winner():
    summary = summarise_counts({f"idea{index}": [10 + 2 * index] for index in range(11)}, 2.0)
    sweep = SweepSummary("demo", (({"case": "a"}, summary), ({"case": "b"}, summary)))
    assert "None has a clear winner" in format_sweep_headline(sweep)


@pytest.mark.parametrize("rival", [[math.inf, math.inf], [200, 200]])
def test_two_seeds_show_no_significant_lead(rival):
    summary = summarise_counts({"a": [100, 100], "b": rival}, 1.0)
    assert summary.verdict is summary.get_verdict(summary.ranked[1]) is Verdict.UNCERTAIN
    assert format_headline(summary).endswith("The lead holds in both seeds, which are too few to be certain.")
    assert advise(summary) == "seeds=auto"


def test_headline_names_a_rival_with_too_few_seeds():
    summary = summarise_counts({"a": [100] * 6, "b": [200] * 2}, 1.0)
    assert format_headline(summary).endswith("The lead is uncertain, because b has only two seeds.")


@pytest.mark.parametrize("num_seeds", [2, 3])
def test_two_seeds_show_no_tie(num_seeds):
    summary = summarise_counts({"a": [100] * num_seeds, "b": [101] * num_seeds}, 1.0)
    assert summary.is_shown_tie == summary.is_settled == (num_seeds == 3)


@pytest.mark.parametrize(("count", "advice"), [(25, "seeds=auto"), (5, "horizon.evaluate_every=0.1 s")])
def test_interval_below_the_margin_of_a_tie_calls_for_seeds(count, advice):
    assert advise(summarise_counts({"a": [count], "b": [count + 1]}, 1.0)) == advice  # 4% or 20% apart


@pytest.mark.parametrize("has_tuning", [False, True])
def test_tuned_lead_holds_for_the_selected_settings(has_tuning):
    summary = replace(summarise_counts({"a": [100] * 3, "b": [200] * 3}, 1.0), has_tuning=has_tuning)
    sweep = SweepSummary("demo", (({"x": "1"}, summary), ({"x": "2"}, summary)))
    for text in (format_headline(summary), format_sweep_headline(sweep)):
        assert ("for the selected settings" in text) == has_tuning
