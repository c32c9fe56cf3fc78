"""Checks that returned strings, and earlier rules for the kinds of caveat and for simulation error."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from testbed.analysis.checks.learning import describe_task
from testbed.analysis.checks.simulation import CONFIRM_ACTION, describe_benchmark_error
from testbed.analysis.preview import PlannedComparison, WorkloadPreview
from testbed.analysis.text.failures import INCIDENT_KINDS
from testbed.engines.inputs import describe_data
from testbed.node.lifecycle import check_restarts
from testbed.record.caveat import Caveat, select_caveats
from testbed.record.results import Results
from testbed.spec.catalogue import Catalogue
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.ineffective_settings import (
    check_containers,
    check_engine_sections,
    check_failures,
    check_keys,
    check_nat,
    check_network_settings,
)
from testbed.spec.loader.sweep import Sweep
from testbed.spec.run import RunSpec, Workload
from testbed.spec.sections.algorithm_options import find_option_caveats
from testbed.workload.checks import find_workload_caveats
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.feature_scale import find_unscaled_features

MAX_WARNING_WORDS = 20
"""Number of words of warnings that the note of a LaTeX table had room for."""
MAX_EXPLAINED = 6
"""Number of algorithms above which the terminal explained only the fastest and the slowest."""
RESULT_KINDS = ("privacy", "control", "sites")
"""Kinds of caveat that are results, and so are always shown."""
PRAGUE_MIN_GROUPS = 30
PRAGUE_MAX_REPEATS = 0.75
TRAINING_KINDS = ("algorithm", "data", "privacy", "target", "version", *INCIDENT_KINDS)
"""Kinds of warning that may explain why nothing was learned."""

SIMILAR_KINDS = (
    "excluded", "delivery", "oversized", "graph", "privacy", "handicap", "weighting", "sites", *INCIDENT_KINDS,
)  # fmt: skip
"""Kinds whose text contains measurements. A sweep shows the first affected configuration and counts the others."""

CALIBRATE_ACTION = f"{CONFIRM_ACTION}, or measure the error with testbed calibrate FILE"

INITIAL_WINDOW_BYTES = 10 * 1448
MIN_RTO = 0.2
"""Seconds for which a connection must at least be idle to return to slow start."""


def list_scale_warnings(workload: Workload) -> list[str]:
    """Return the warning about unscaled features that precedes the runs, unless `normalise: false` confirms them."""
    if workload.normalise is not None or (caveat := find_unscaled_features(workload)) is None:
        return []
    return [f"workload.data: {'; '.join(caveat)}"]


def list_slow_start_restarts(results: Results) -> list[str]:
    """Return the algorithms that mostly send large messages on connections that have returned to slow start."""
    labels = {label for (label, _), run in results.specs.items() if run.tcp.slow_start_after_idle}
    large = results.messages[results.messages["bytes"] > INITIAL_WINDOW_BYTES].sort_values("sent")
    previous_arrival = large.groupby(["algorithm", "seed", "source", "target"], observed=True)["arrived"].shift()
    pauses = (large["sent"] - previous_arrival).groupby(large["algorithm"], observed=True).median()
    return sorted(labels.intersection(pauses.index[pauses > MIN_RTO]))


def iter_failure_warnings(runs: Sequence[RunSpec]) -> Iterator[str]:
    """Return the caveats of `check_failures` as strings."""
    return map(str, check_failures(runs))


def iter_sim_warnings(experiment: Experiment) -> Iterator[str]:
    """Return the caveats of `check_engine_sections` as strings."""
    return map(str, check_engine_sections(experiment))


def iter_key_warnings(sweep: Sweep) -> Iterator[str]:
    """Return the caveats of `check_keys` as strings."""
    return map(str, check_keys(sweep))


def list_container_warnings(experiment: Experiment) -> list[str]:
    """Return the caveats of `check_containers` as strings."""
    return list(map(str, check_containers(experiment)))


def list_nat_warnings(experiment: Experiment) -> list[str]:
    """Return the caveats of `check_nat` as strings."""
    return list(map(str, check_nat(experiment)))


def iter_restart_warnings(runs: Sequence[RunSpec]) -> Iterator[str]:
    """Return the caveats of `check_restarts` as strings."""
    return map(str, check_restarts(runs))


def list_option_warnings(runs: Iterable[RunSpec], catalogue: Catalogue) -> list[str]:
    """Return the caveats of `find_option_caveats` as strings."""
    return list(map(str, find_option_caveats(runs, catalogue)))


def iter_network_warnings(runs: Sequence[RunSpec]) -> Iterator[str]:
    """Yield warnings about network settings that a run ignores or cannot reproduce accurately."""
    for run in {run.experiment: run for run in runs}.values():
        planned = PlannedComparison([run], WorkloadPreview())
        yield from map(str, select_caveats(planned.check_inputs()))
    yield from map(str, check_network_settings(runs))


def list_workload_warnings(run: RunSpec) -> list[str]:
    """Return warnings about every way in which a run's data or model is not used exactly as given."""
    adjustments = list(map(str, find_workload_caveats(run)))
    num_notes = len(get_dataset_info(run.workload.data).notes)
    warnings = adjustments[:num_notes]
    for caveat in describe_task(run.horizon, [describe_data(run)], ()):
        key = "horizon.target" if caveat.kind == "target" else "workload.data"
        text = str(caveat)
        warnings.append(f"{key}: {text[0].lower()}{text[1:]}")
    return warnings + adjustments[num_notes:]


def list_routine_caveats() -> dict[Caveat, float]:
    """Return the caveats that only state the simulator's usual relative error, each with that error."""
    errors = {}
    for uses_flows in (False, True):
        error, source = describe_benchmark_error(uses_flows=uses_flows)
        text = f"Simulated times. {source}"
        errors[Caveat("simulation", "note", text)] = error
        doubt = f"{text}. An error of that size could change the winner"
        errors[Caveat("simulation", "warning", doubt, action=CONFIRM_ACTION)] = error
    return errors
