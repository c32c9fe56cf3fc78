"""The sentences about the default experiment, and about one worker that has all of its data."""

from docs.generators.published import Publication
from testbed.analysis.measures.inference.significance import compute_speedup
from testbed.analysis.text.formatting import format_markdown_table
from testbed.analysis.text.outcomes import format_outcome, format_speedup, format_time_to_target
from testbed.listing import join_names

LATEST = "centralised"
AVERAGED = "averaged"
"""Labels of the single worker's entries, which score its latest model and an average of its recent models."""


def format_default_result(default: Publication) -> str:
    """State which algorithms reach the target first, and which is the slowest."""
    ((_, summary),) = default.sweep.configs
    names = join_names([summary.get_name(row.algorithm) for row in summary.winners])
    times = join_names([format_outcome(row) for row in summary.winners])
    verb = "reach" if len(summary.winners) > 1 else "reaches"
    slowest = summary.ranked[-1]
    return (
        f"**{names} {verb} {summary.goal} accuracy first, in {times}.** "
        f"The slowest algorithm, {summary.get_name(slowest.algorithm)}, takes {format_outcome(slowest)}."
    )


def format_one_worker_table(default: Publication, alone: Publication) -> str:
    """Format the times of the default's best algorithm and of the single worker, with the latter's speedups."""
    ((_, summary),) = default.sweep.configs
    ((_, single),) = alone.sweep.configs
    best = summary.ranked[0]
    results = {row.algorithm: row for row in single.algorithms}
    workers = f"eight, with {summary.get_name(best.algorithm)}"
    rows = [[workers, "average of the workers' models", format_time_to_target(best), "baseline"]]
    for label, model in {AVERAGED: "average of its recent models", LATEST: "latest model"}.items():
        speedup = format_speedup(compute_speedup(results[label], best))
        rows.append(["one", model, format_time_to_target(results[label]), speedup])
    return format_markdown_table(["Workers", "Scored model", f"Time to {summary.goal}", "Speedup"], rows)
