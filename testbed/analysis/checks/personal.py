"""Checks of runs that are ranked by their personal accuracy."""

from collections.abc import Iterator

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.listing import join_truncated
from testbed.record.caveat import Caveat
from testbed.record.personal_scores import has_own_models
from testbed.record.tables import MEAN
from testbed.spec.metric import PERSONAL


def check_personal_models(comparison: Checked) -> Iterator[Caveat]:
    """Find workers that count with the initial model to the end, and saved models that are not the scored ones."""
    results = comparison.results
    if not results.specs or results.horizon.metric != PERSONAL.name:
        return
    trained = results.metrics[(results.metrics["version"] > 0) & (results.metrics["node"] != MEAN)]
    untrained: dict[str, str] = {}
    averaged: dict[str, None] = {}
    for (label, seed), run in results.specs.items():
        rows = trained[(trained["algorithm"] == label) & (trained["seed"] == seed)]
        own = rows[rows["node"].isin(run.network.workers)]
        if own.empty or run.algorithm.programs or not has_own_models(run.algorithm, own["time"].value_counts().max()):
            continue
        if run.workload.save_model:
            averaged[label] = None
        submitters = set(own["node"])
        missing = [worker for worker in run.network.workers if worker not in submitters]
        has_server_model = len(own) < len(rows)
        if missing and not has_server_model:
            untrained.setdefault(label, f"{join_truncated(missing)}, which submitted no model in seed {seed}")

    for label, workers in untrained.items():
        text = f"The personal accuracy of {name_algorithms(comparison, label)} uses the initial model for {workers}"
        action = "run until every worker has taken part and called node.snapshot"
        yield Caveat("evaluation", "warning", text, (label,), action)
    if averaged:
        text = f"save_model saved the averaged model of {name_algorithms(comparison, *averaged)}"
        text += ", not the workers' own models that were scored"
        action = "to keep those, call numpy.save in the algorithm's worker method"
        yield Caveat("saved", "warning", text, tuple(averaged), action)
