"""Descriptions of the two scores: that of the average of the workers' models, and that of an algorithm's own model."""

import math

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.formatting import add_remarks, capitalise
from testbed.analysis.text.outcomes import format_time_or_failure, list_score_doubts
from testbed.listing import list_names
from testbed.spec.horizon import AVERAGE, CONSENSUS, WORKERS, WORKERS_PER_STRIDE

NAMES = {CONSENSUS: "averaged model", WORKERS: "own model"}
HELD_NOTE = "Own model: the score of the server's model or, without a server, the mean of the workers' scores."
MIN_GAP, MIN_RELATIVE_GAP = 0.05, 0.1
"""Difference between the two final scores that is reported by default: absolute for fractions, otherwise relative."""


def name_score(summary: Summary) -> str:
    """Say which model is scored, or return "" if every algorithm has only one."""
    names = [summary.get_name(row.algorithm) for row in summary.algorithms if row.scores]
    if not names:
        return ""
    measured = f"{capitalise(_name_metric(summary))} is measured on"
    if summary.score == AVERAGE:
        return f"{measured} the average of the workers' models."
    subject = "the average of the workers' models" if summary.score == CONSENSUS else "the workers' own models"
    others = ", and otherwise on the global model" if len(names) < len(summary.algorithms) else ""
    return f"{measured} {subject} for {list_names(names)}{others}."


def _name_metric(summary: Summary) -> str:
    return summary.metric.label.removeprefix("test ")


def describe_scores(summary: Summary) -> str:
    """Name the score, and explain the table's column "Own model" if those models are not the ones that count."""
    if not summary.shows_own_models:
        has_both_kinds = len({bool(row.scores) for row in summary.ranked}) > 1
        return describe_score_gap(summary) or (name_score(summary) if has_both_kinds else "")
    return f"{name_score(summary)} {_explain_own_model(summary)}"


def _explain_own_model(summary: Summary) -> str:
    """Explain the column "Own model", with the first algorithm that has two scores as the example."""
    text = f'"Own model" is the {_name_metric(summary)} of a node\'s model before a final average'
    for row in summary.algorithms:
        own = row.scores.get(WORKERS)
        if not own or not math.isfinite(own.final):
            continue
        name = summary.get_name(row.algorithm)
        final = summary.format_score(own.final)
        if own.has_server:
            return f"{text}: {name}'s server model ends at {final}."
        return f"{text}: {name}'s individual workers end at {final} on average."
    return f"{text}."


def describe_score_gap(summary: Summary) -> str:
    """Say if a winner owes its time to the averaged model while its workers' models are far worse; otherwise ""."""
    metric = summary.metric
    for row in summary.winners if summary.score == CONSENSUS else ():
        if not row.scores:
            continue
        consensus, workers = (row.scores[score].final for score in NAMES)
        gap = consensus - workers if metric.higher_is_better else workers - consensus
        is_large = gap >= (MIN_GAP if metric.is_fraction else MIN_RELATIVE_GAP * abs(consensus))
        if is_large and not metric.meets_target(workers, summary.target, 0.0):
            name, scores = summary.get_name(row.algorithm), [summary.format_score(x) for x in (consensus, workers)]
            subject = f"{name} is scored by the average of its workers' models"
            return f"{subject} ({scores[0]}); individually, they score {scores[1]}."
    return ""


def describe_winner_score(summary: Summary) -> str:
    """Say if a winner has its result only with an averaged model that no node holds; otherwise ""."""
    if summary.ranked_score != CONSENSUS:
        return ""
    for row in summary.winners:
        held = row.scores.get(WORKERS)
        if held and _falls_short(summary, row, held.final):
            name = summary.get_name(row.algorithm)
            final = summary.format_score(held.final)
            averaged = [summary.get_name(other.algorithm) for other in summary.ranked if other.scores]
            if len(averaged) > 1:
                subject = f"{list_names(averaged)} are scored by the average of their workers' models"
                holder = f"{name}'s server ends" if held.has_server else f"individually, {name}'s end"
            else:
                subject = f"{name} is scored by the average of its workers' models"
                holder = "its server's model ends" if held.has_server else "individually, they end"
            return f"{subject}; {holder} at {final}"
    return ""


def _falls_short(summary: Summary, row: AlgorithmSummary, score: float) -> bool:
    """Return whether a score misses the target or, without one, is visibly worse than the ranked score."""
    if summary.has_target or row.final is None:
        return not summary.metric.meets_target(score, summary.target, 0.0)
    is_worse = not summary.metric.meets_target(score, row.final.value, 0.0)
    return is_worse and summary.format_score(score) != summary.format_score(row.final.value)


def name_scored_model(summary: Summary) -> str:
    """Name the scored model in a phrase, or return "" if every algorithm has only one."""
    if not any(row.scores for row in (*summary.ranked, *summary.winning_rows)):
        return ""
    if summary.score == WORKERS:
        return "each algorithm's own model"
    if summary.score == AVERAGE or all(row.scores for row in summary.ranked):
        return "the average of the workers' models"
    return "the global model, or else the average of the workers' models"


def describe_held_winner(summary: Summary) -> str:
    """Say if the models that a winner holds end short of both the target and their average; otherwise ""."""
    if summary.ranked_score != CONSENSUS:
        return ""
    for row in summary.winners:
        held = row.scores.get(WORKERS)
        if not held or not row.final:
            continue
        if not any(summary.metric.meets_target(held.final, score, 0.0) for score in (summary.target, row.final.value)):
            name = summary.get_name(row.algorithm)
            models = f"the model on {name}'s server" if held.has_server else f"{name}'s individual models"
            return f"this average ends better than {models}"
    return ""


def format_score_table(summary: Summary) -> list[list[str]]:
    """Return a heading row and a row for each algorithm with two scores; empty if there is none."""
    rows = [["algorithm"]]
    for score, name in NAMES.items():
        name += " (ranked)" if score == summary.ranked_score else ""
        if summary.has_target:
            rows[0].append(f"{name}: time to {summary.short_goal}")
        rows[0].append(f"{name}: final {summary.metric.name}")
    for result in summary.algorithms:
        if result.scores:
            rows.append([result.algorithm])
            for score in NAMES:
                outcome, bound = result.scores[score], summary.get_score_bound(result, score)
                if summary.has_target:
                    rows[-1].append(format_time_or_failure(result, outcome.time, bound))
                doubts = list_score_doubts(result) if math.isfinite(outcome.final) else []
                rows[-1].append(add_remarks(summary.format_score(outcome.final), doubts))
    return rows if len(rows) > 1 else []


def format_score_note(summary: Summary) -> str:
    """Explain the columns of `format_score_table`."""
    stride = f"at the end and every fifth time, or less often with over {WORKERS_PER_STRIDE} workers"
    if summary.score == AVERAGE:
        schedule = f"The workers' own models are evaluated {stride}."
        return f"Averaged model: the average of the workers' models. {HELD_NOTE} {schedule}"
    frequency = f", evaluated {stride}" if summary.score == CONSENSUS else ""
    return f"Averaged model: the average of the workers' models. Own model: their mean score{frequency}."
