"""The estimates of `--dry-run`, which multiply each run's work by the times of real steps and evaluations."""

import math
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from testbed.engines.estimates.gpu_sharing import count_gpu_slots
from testbed.engines.estimates.runtime_estimate import RuntimePredictor, estimate_full_runtime
from testbed.engines.estimates.work_estimate import count_work
from testbed.engines.estimates.workload_timing import TIMING_TIMEOUT, WorkloadTiming, identify_workload, time_workload
from testbed.errors import UserError
from testbed.runner.forecast import build_forecast
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

_SCALED = "scaled by the times of finished runs"


class TimedPredictor(RuntimePredictor):
    """Predictor for the pending runs of an experiment. Creating it times each of their workloads once."""

    def __init__(
        self, pending: Sequence[RunSpec], runs: Sequence[RunSpec], results: Path, timeout: float = TIMING_TIMEOUT
    ) -> None:
        """Time the `pending` runs. Those of `runs` that have finished scale the estimates of similar ones."""
        super().__init__()
        self._timings: dict[str, WorkloadTiming] = {}
        self._failures: dict[str, str] = {}
        self._time_workloads(pending, timeout)

        # A run that will be replaced may have had another model or horizon.
        replaced = {(run.experiment, run.title, run.seed) for run in pending}
        current = [run for run in runs if (run.experiment, run.title, run.seed) not in replaced]
        ratios = defaultdict(list)
        for run, seconds in build_forecast(current, results).finished:
            ratios[_identify_similar(run)].append(seconds / self._estimate(run))
        self._similar_scales = {key: median(values) for key, values in ratios.items()}

    def _time_workloads(self, runs: Sequence[RunSpec], timeout: float) -> None:
        deadline = time.monotonic() + timeout
        for key, run in {identify_workload(run): run for run in runs if _trains_workload(run)}.items():
            self._failures[key] = f"timing took over {timeout:g} s"
            if (remaining := math.ceil(deadline - time.monotonic())) <= 0:
                continue
            try:
                self._timings[key] = time_workload(run, remaining)
            except (UserError, OSError) as error:
                if time.monotonic() < deadline:
                    self._failures[key] = str(error).partition("\n")[0]

    def _estimate(self, run: RunSpec) -> float:
        return estimate_full_runtime(run, self._timings.get(identify_workload(run)))

    def predict(self, run: RunSpec) -> float:
        return self._estimate(run) * self._similar_scales.get(_identify_similar(run), 1.0)

    def count_gpu_slots(self, runs: Sequence[RunSpec]) -> int:
        """Return how many of these simulated runs the GPUs execute at once by default."""
        return count_gpu_slots(runs, lambda run: self._timings.get(identify_workload(run)))

    def describe(self, runs: Sequence[RunSpec]) -> str:
        """Return clauses that qualify the estimates, with the algorithms to which each applies if they differ."""
        labels = defaultdict(list)
        for run in runs:
            labels[self._describe_basis(run)].append(run.algorithm.label)
        if len(labels) == 1:
            return f"; {next(iter(labels))}"
        return "".join(f"; for {', '.join(dict.fromkeys(names))}: {basis}" for basis, names in labels.items())

    def _describe_basis(self, run: RunSpec) -> str:
        """Return what a run's estimate rests on, and whether it is rough or an upper bound."""
        is_scaled = _identify_similar(run) in self._similar_scales
        if not _trains_workload(run):
            return _SCALED if is_scaled else "a rough estimate, as no similar run has finished yet"
        bound = _explain_upper_bound(run)
        if (key := identify_workload(run)) not in self._timings:
            text = f"a rough estimate, as no step could be timed ({self._failures[key]})"
            if is_scaled:
                return f"{text}, {_SCALED}"
            return f"{text}, with an upper bound on the steps" if bound else text
        if is_scaled:
            return _SCALED
        if _has_unknown_rounds(run):
            return "a rough estimate, as the algorithm does not state the steps of a round"
        if bound:
            return f"an upper bound from a timed step, as {bound}"
        return "from a timed step"


def _explain_upper_bound(run: RunSpec) -> str:
    """Return why a run may take far less time than estimated, or an empty string."""
    if count_work(run).is_upper_bound and not ENGINES[run.engine].real_time:
        return "waiting decides the number of steps"
    if run.stops_at_target:
        return "a run stops at its target"
    return ""


def _has_unknown_rounds(run: RunSpec) -> bool:
    if run.max_rounds is None:
        return False
    traits = run.algorithm.traits
    is_stated = traits.local_steps or traits.local_epochs or traits.updates_per_round or traits.updates_per_worker
    if traits.groups_by_site and traits.has_stale_updates:  # a round may be the update of one site
        return True
    if traits.graph and traits.local_epochs and traits.updates_per_worker:  # stated in terms of `local_steps`
        return True
    return traits.rounds == "data_dependent" or (run.algorithm.is_custom and not is_stated)


def _trains_workload(run: RunSpec) -> bool:
    return not run.algorithm.programs and not run.is_timed


def _identify_similar(run: RunSpec) -> tuple[str, str, str]:
    """Return a key for the runs whose estimates err alike. Algorithms differ greatly in how long they wait."""
    return run.engine, run.algorithm.label, identify_workload(run)
