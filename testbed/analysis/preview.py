"""Caveats that are known before training, found by applying the checks of results to runs that are only planned."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import pandas as pd

from testbed.analysis.checks.disturbances import check_disturbances
from testbed.analysis.checks.fairness import (
    build_lineup,
    check_graphs,
    check_knowledge,
    check_order,
    check_score_kinds,
    check_weighting,
)
from testbed.analysis.checks.learning import describe_task, describe_unscaled
from testbed.analysis.checks.lineup import compare_optimiser_states, compare_tuning
from testbed.analysis.checks.network import check_controller, check_network, check_script
from testbed.analysis.checks.programs import check_programs
from testbed.analysis.checks.settings import check_settings
from testbed.analysis.checks.simulation import describe_ignored_settings, find_sim_caveats
from testbed.analysis.checks.timing import check_payload
from testbed.analysis.comparison import Comparison
from testbed.record.caveat import Caveat
from testbed.record.results import create_empty_results
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.sim_limits import list_unsupported

COMPARISON_CHECKS = (
    check_weighting,
    check_score_kinds,
    check_graphs,
    check_order,
    check_knowledge,
    check_network,
    check_controller,
    check_payload,
    check_programs,
)
"""The checks of a comparison that need no finished run."""


@dataclass(frozen=True)
class WorkloadPreview:
    """What the runs of an experiment will record about their data and their initial model, as far as it is known."""

    facts: Mapping[str, Any] = field(default_factory=dict)
    """The result of `testbed.engines.inputs.describe_data`."""
    initial_scores: Sequence[float] = ()
    samples: Sequence[tuple[str, int, str, int]] = ()
    """The algorithm, seed, worker and number of training samples, for one algorithm per seed."""


class PlannedComparison:
    """The runs of one configuration before they start. Its caveats are not stored, as the results yield them again."""

    def __init__(self, runs: Sequence[RunSpec], workload: WorkloadPreview) -> None:
        specs = {(run.algorithm.label, run.seed): run for run in runs}
        classes = pd.DataFrame(list(workload.samples), columns=["algorithm", "seed", "node", "samples"])
        self._comparison = Comparison(replace(create_empty_results(), specs=specs, classes=classes))
        self._run = runs[0]
        self._workload = workload

    def check_inputs(self) -> Iterator[Caveat]:
        """Find problems of the data, the target and the network, which matter even if nothing is compared."""
        run = self._run
        yield from describe_task(run.horizon, [self._workload.facts], self._workload.initial_scores)
        yield from describe_unscaled(run.workload, self._workload.facts, "warning")
        yield from check_settings(self._comparison)
        yield from check_disturbances(self._comparison)
        yield from check_script(self._comparison)
        if ENGINES[run.engine].simulated:
            yield from describe_ignored_settings(run, list_unsupported(run))

    def check_comparison(self, *, searched: Collection[str]) -> Iterator[Caveat]:
        """Find reasons why the comparison will be unfair, or its times inaccurate.

        Args:
            searched: Labels of the entries for which a search will choose a setting.
        """
        for check in COMPARISON_CHECKS:
            yield from check(self._comparison)
        lineup = replace(build_lineup(self._comparison), searched=searched)
        yield from compare_optimiser_states(lineup)
        yield from compare_tuning(lineup)
        yield from find_sim_caveats(self._comparison.results, ignored=())
