"""Every sentence about a drawn experiment or sweep agrees with the reference's numbers."""

import re
from collections import Counter
from dataclasses import replace
from itertools import groupby

import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import Verdict
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.final_scores.sweep import describe_score_table, format_score_rows
from testbed.analysis.text.headline import format_headline, format_title
from testbed.analysis.text.outcomes import format_verdict
from testbed.analysis.text.sweep import describe_lead, format_sweep_headline, format_sweep_title, list_short_titles
from testbed.runner.reporting.next_steps import NextStep, format_next_steps, list_next_steps
from testbed.runner.run_command import RunCommand
from tests.support.drawn_results import ALGORITHMS, CONTROL, REFERENCE, DrawnExperiment, DrawnRun
from tests.support.drawn_summaries import build_case, list_cases
from tests.support.reference_sentences import CHECKS, NAME, ends_at_target, get_runner_up, is_rounded, list_doubted

EARLY = DrawnRun(((10.0, 0.875), (20.0, 0.875), (120.0, 0.875)))
LATE = DrawnRun(((10.0, 0.25), (110.0, 0.625), (120.0, 0.875)))
NEVER = DrawnRun(((10.0, 0.25), (100.0, 0.625), (110.0, 0.625), (120.0, 0.625)))


def build_sustained(*runs):
    """Return an experiment whose target must hold twice, with one seed of each algorithm."""
    by_label = {label: {1: run} for label, run in zip(ALGORITHMS, runs, strict=False)}
    return DrawnExperiment(by_label, has_target=True, is_loss=False, interval=10.0, sustain=2)


def build_sweep(summaries):
    return SweepSummary("demo", tuple(({"x": str(index)}, summary) for index, summary in enumerate(summaries)))


def test_every_sentence_of_an_answer_is_true_and_every_kind_occurs():
    counts = Counter()
    for number, (answer, summary) in enumerate([*list_cases(), build_case(build_sustained(EARLY, LATE))]):
        for text in re.split(r"(?<=\.) ", format_headline(summary)):
            match = next(filter(None, (pattern.fullmatch(text) for pattern in CHECKS)), None)
            assert match, f"case {number} has a sentence without a check: {text}"
            assert CHECKS[match.re](answer, *match.groups()), f"case {number}: {text}"
            counts[match.re] += 1
    assert [pattern.pattern for pattern in CHECKS if not counts[pattern]] == []


def test_short_forms_keep_the_doubt_and_name_its_rival():
    num_named = 0
    for number, (answer, summary) in enumerate(list_cases()):
        is_uncertain = answer.verdict == "uncertain lead"
        assert format_title(summary).endswith(("(uncertain)", "(one seed)")) == is_uncertain, number
        if is_uncertain and len(answer.ranked) == 1:
            assert format_verdict(summary) == f"{answer.first.label} (no rival yet)", number
            assert answer.experiment.has_pending, number
            continue
        assert ("uncertain" in format_verdict(summary)) == is_uncertain, number
        if is_uncertain and not summary.has_one_seed:
            doubted = list_doubted(answer)
            expected = [] if answer.contenders[1:2] == doubted[:1] else [entry.label for entry in doubted[:2]]
            for text in (format_verdict(summary), describe_lead(summary)):
                assert re.findall(NAME, text.partition("(uncertain")[2]) == expected, number
            num_named += bool(expected)
    assert num_named > 10


def list_sweeps():
    """Return sweeps of three experiments that share their question, each with the reference's answers."""

    def get_question(case):
        return case[0].experiment.has_target, case[0].experiment.is_loss

    sweeps = []
    for _, group in groupby(sorted(list_cases(), key=get_question), get_question):
        cases = list(group)[:180]
        for start in range(0, len(cases) - 2, 3):
            answers, summaries = zip(*cases[start : start + 3], strict=True)
            sweep = build_sweep(summaries)
            if not sweep.winners_only:
                sweeps.append((answers, sweep))
    return sweeps


def name_outcome(answer):
    """Return the single winner, or else the words with which a sweep explains its absence."""
    if len(answer.winners) == 1:
        return answer.first.label
    if answer.winners:
        return "tie" if answer.is_shown_tie else "too close to call"
    if answer.verdict == "target missed":
        is_unsustained = ends_at_target(answer, answer.first)
        return f"for {answer.experiment.sustain} consecutive" if is_unsustained else "o algorithm reaches"
    words = {"undecided": "a rival too early", "no communication needed": "no communication"}
    return words.get(answer.verdict, "one final")


def count_outcomes(text):
    """Read the number of configurations of each outcome from the first sentence of a sweep's answer."""
    outcomes = rf"{NAME}|\btie|too close to call|for \d consecutive|a rival too early|no communication|one final"
    counts = Counter()
    for clause in re.split(rf"; |, (?=(?:{NAME}) in )", text.split(". ")[0]):
        outcome = re.search(outcomes, clause) or re.search("o algorithm reaches", clause)
        counts[outcome[0]] += int(re.search(r"(?:^|\bin |\ball |of the )(\d)\b", clause)[1])
    return counts


def test_sweep_counts_each_outcome_and_keeps_its_doubt():
    seen = set()
    for answers, sweep in list_sweeps():
        headline = format_sweep_headline(sweep, brief=True)
        expected = Counter(map(name_outcome, answers))
        assert count_outcomes(headline) == expected, headline
        assert not re.search(r"has the (highest|lowest)|\b(inf|nan)\b", headline)  # a tie has a highest point too
        num_uncertain = sum(answer.verdict == "uncertain lead" and len(answer.ranked) > 1 for answer in answers)
        assert re.findall(r"uncertain in (\d)", headline) == [str(num_uncertain)] * bool(num_uncertain), headline
        for title in (format_sweep_title(sweep), *list_short_titles(sweep)):
            assert ("uncertain" in title) == bool(num_uncertain), title
            assert count_outcomes(re.sub(r"(; the lead is| \()\s?uncertain.*", "", title)) <= expected, title
        seen |= {re.sub(r"\d", "N", outcome) for outcome in expected}
    assert len(seen - set(ALGORITHMS)) == 7


def test_caption_says_between_which_means_the_lead_is():
    seen = Counter()
    for answers, sweep in list_sweeps():
        caption = describe_score_table(sweep)
        if "The lead" not in caption:
            continue
        exclusions = {CONTROL: "the control" in caption, REFERENCE: "the reference" in caption}
        headings, *rows = format_score_rows(sweep)
        for answer, row in zip(answers, rows, strict=True):
            if (lead := row[headings.index("Lead")]) == "-":
                continue
            entries = [entry for entry in answer.order if not exclusions.get(entry.label)]
            if "diverged" in caption:
                entries = [entry for entry in entries if not entry.diverged] or entries
            *_, second, first = sorted(entry.final for entry in entries)
            assert is_rounded(lead.replace(" points", "%"), first - second), caption
        seen.update(re.findall("control|reference|diverged", caption) or ["nothing"])
    assert len(seen) == 4


def test_short_lead_says_if_only_sustain_was_unmet():
    seen = set()
    for number, (answer, summary) in enumerate([*list_cases(), build_case(build_sustained(EARLY, LATE))]):
        if summary.verdict in (Verdict.MISSED, Verdict.SIGNIFICANT, Verdict.UNCERTAIN) and answer.ranked[1:]:
            is_unsustained = ends_at_target(answer, get_runner_up(answer))
            assert ("sustain" in describe_lead(summary)) == is_unsustained, number
            seen.add((is_unsustained, bool(answer.winners)))
    assert len(seen) == 4


@pytest.mark.parametrize(
    ("configs", "goals"),
    [
        ([(LATE, NEVER)], ["Run for longer."]),
        ([(NEVER, NEVER)], ["Use an easier target."]),
        ([(NEVER, NEVER), (NEVER, LATE)], ["Run for longer.", "Use an easier target."]),
        ([(EARLY, LATE)], ["Run for longer.", "Add seeds."]),
        ([(EARLY, NEVER)], ["Add seeds."]),
    ],
)
def test_next_steps_advise_a_longer_run_if_only_sustain_was_unmet(configs, goals):
    comparisons = []
    for runs in configs:
        experiment = build_sustained(*runs)
        comparisons.append(Comparison(experiment.build_results(), caveats=()))
        comparisons[-1].summary = build_case(experiment)[1]
    sweep = build_sweep([comparison.summary for comparison in comparisons])
    steps = list_next_steps(sweep, comparisons, "testbed report")
    assert [step.goal for step in steps] == goals
    if goals[0] == "Run for longer.":
        assert (steps[0].key, steps[0].value) == ("horizon.time", "240 s")
        assert "horizon.sustain" in steps[0].remark


def test_longer_run_raises_the_limit_that_ended_it():
    experiment = build_sustained(replace(LATE, curve=((10.0, 0.25), (60.0, 0.875))))
    comparison = Comparison(experiment.build_results(), caveats=())
    sweep = build_sweep([comparison.summary])
    (step,) = list_next_steps(sweep, [comparison], "testbed report")
    assert (step.key, step.instruction) == ("", "Raise horizon.rounds, and run with --replace.")
    text = format_next_steps([step, NextStep("Add seeds.", "seeds", "auto")], sweep, RunCommand(("mine.yaml",)))
    assert text.endswith("run mine.yaml --replace")
