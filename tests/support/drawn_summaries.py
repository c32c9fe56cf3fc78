"""Summaries of drawn experiments, built without tables. That is a hundred times as fast as a `Comparison`.

The numbers of each row come from the reference. `test_reference_answer.py` checks that a `Comparison` has the same.
"""

from dataclasses import replace
from functools import cache

from testbed.analysis.checks.control import describe_control, describe_control_score
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, compute_estimate
from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.inference.sequential import SequentialTest
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.measures.summary import Summary
from testbed.spec.horizon import CONSENSUS, WORKERS
from testbed.spec.metric import METRICS
from tests.support.drawn_results import CONTROL, PENDING, REFERENCE, DrawnExperiment, draw_experiment
from tests.support.reference_answer import Answer, Entry
from tests.support.result_factory import HORIZON

NUM_EXPERIMENTS = 1500


def list_cases() -> list[tuple[Answer, Summary]]:
    """Return the reference's answer and a new summary for each drawn experiment, so that each test derives its own."""
    return [(answer, replace(summary)) for answer, summary in _draw_cases()]


@cache
def _draw_cases() -> list[tuple[Answer, Summary]]:
    return [build_case(draw_experiment(number)) for number in range(NUM_EXPERIMENTS)]


def build_case(experiment: DrawnExperiment) -> tuple[Answer, Summary]:
    """Return the reference's answer, and a summary whose only caveats concern the control."""
    answer = Answer(experiment)
    horizon = experiment.horizon
    metric = METRICS[horizon.metric]
    rows = tuple(_build_row(answer, entry) for entry in answer.order)
    caveats = describe_control_score(rows, metric)
    if experiment.has_target:
        caveats = describe_control(rows, metric.format_target(horizon.target))
    summary = Summary(
        experiment="demo",
        metric=metric,
        target=horizon.target,
        horizon=HORIZON,
        resolution=experiment.interval,
        baseline=answer.baseline.label if answer.baseline else "",
        algorithms=rows,
        excluded=(),
        degraded=(),
        num_runs=sum(row.num_seeds for row in rows),
        unfinished=(PENDING,) if experiment.has_pending else (),
        sustain=experiment.sustain,
        caveats=tuple(caveats),
        has_final_scores=True,
        budget="" if experiment.has_target else "120 s",
    )
    return answer, summary


def _build_row(answer: Answer, entry: Entry) -> AlgorithmSummary:
    experiment = answer.experiment
    finals = {seed: experiment.convert(score) for seed, score in entry.finals.items()}
    row = AlgorithmSummary(
        algorithm=entry.label,
        num_seeds=len(entry.times),
        num_reached=entry.num_reached,
        time=compute_estimate(entry.times.values()),
        times=entry.times,
        final=compute_estimate(finals.values(), "mean"),
        finals=finals,
        limit=entry.limit,
        censored_at=entry.censored_at,
        censored=entry.censored,
        resolution=experiment.interval,
        is_control=entry.label in (CONTROL, REFERENCE),
        pools_data=entry.label == REFERENCE,
        sequential=experiment.rule and SequentialTest(experiment.rule, answer.num_rivals),
        stopped_by="horizon.rounds" if entry.is_stopped else "",
        identical_to=answer.find_original(entry),
        **dict.fromkeys(("speedup", "total_bytes", "bytes_to_target", "rounds", "samples", "replicas")),
        phase_fractions=None,
    )
    if entry.diverged:
        row = replace(row, incidents=Incidents(row.num_seeds, divergences=dict.fromkeys(entry.diverged, HORIZON)))
    if entry.label == CONTROL:
        own = ScoreOutcome(entry.own_time, experiment.convert(entry.final - experiment.own_gap))
        row = replace(row, scores={CONSENSUS: ScoreOutcome(entry.time, experiment.convert(entry.final)), WORKERS: own})
    return row
