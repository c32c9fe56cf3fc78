"""The plan of an experiment: the trials and runs that remain to be executed."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.record.run_dir import RunDir, lock_experiment
from testbed.runner.captures import add_captures
from testbed.runner.reuse.conflicts import build_conflict
from testbed.runner.reuse.staleness import find_missing_or_stale
from testbed.runner.seeds import add_seeds, restore_seeds
from testbed.runner.stored_settings import UNMASKED_NAME, list_unmasked_runs
from testbed.runner.tuner.search import SearchState, read_searches
from testbed.runner.tuner.tuning import apply_stored_rates, apply_winners, check_sweep_conflicts

if TYPE_CHECKING:
    from testbed.runner.executor import WorkItems
    from testbed.spec.loader.sweep import Sweep
    from testbed.spec.run import RunSpec


@dataclass
class ExperimentPlan:
    """The missing and stale trials and runs of an experiment.

    Each part is read from `results` on first use, and raises UserError if stored results have different settings.
    """

    untuned: Sweep
    results: Path
    rerun_stale: bool = False
    locked: Path | None = None
    """Directory whose lock this command holds."""

    @cached_property
    def searches(self) -> dict[str, SearchState]:
        """State of the search of each tuned configuration, by experiment name."""
        if list_unmasked_runs(self.untuned, self.results):
            raise build_conflict(f"{self.results / self.untuned.name}: {UNMASKED_NAME}.")
        return read_searches(self.untuned, self.results, self.rerun_stale, read_only=False)

    @cached_property
    def trials(self) -> WorkItems:
        """The next batch of every unfinished search."""
        trials: list[tuple[RunSpec, RunDir]] = []
        for search in self.searches.values():
            trials.extend(search.pending)
        return trials

    @cached_property
    def sweep(self) -> Sweep:
        """The tuned experiment, which includes the next seeds under `seeds: auto`.

        While trials are pending, its first algorithms stand in for the finalists.
        """
        if self.trials:
            return restore_seeds(self.untuned.assume_finalists(), self.results)
        tuned = apply_winners(self.untuned, self.searches)
        tuned = restore_seeds(tuned, self.results)
        return add_seeds(tuned, self.results, self.rerun_stale)

    @cached_property
    def runs(self) -> WorkItems:
        """The main runs, which are provisional while trials are pending."""
        runs: Sequence[RunSpec]
        if self.trials:
            check_sweep_conflicts(self.untuned, self.results)
            runs = apply_stored_rates(self.sweep, self.results)
        else:
            check_sweep_conflicts(self.sweep, self.results)
            runs = self.sweep.runs
        work = find_missing_or_stale(runs, self.results, self.rerun_stale)
        if self.untuned.pcap:
            work = add_captures(work, runs, self.results, self.untuned.pcap)
        return work

    @property
    def specs(self) -> list[RunSpec]:
        """The specs of the pending trials and runs."""
        return [run for run, _ in (*self.trials, *self.runs)]

    def refresh(self) -> ExperimentPlan:
        """Return a plan that reads the results again."""
        return replace(self)  # copies the fields, but not the cached properties

    def lock(self, stack: ExitStack) -> ExperimentPlan:
        """Lock the directory of the next batch, and return a plan without what other commands have finished meanwhile.

        Trials are shared by all engines, so they have their own lock. `stack` holds one lock at a time.

        Raises:
            DirectoryLockedError: If another command holds the lock.
        """
        if self.trials:
            batch = self.trials
            directory = self.results / self.untuned.tuning_dir
        else:
            batch = self.runs
            directory = self.results / self.untuned.name
        if not batch or directory == self.locked:
            return self

        stack.close()  # releases the previous lock
        stack.enter_context(lock_experiment(directory))
        self.locked = directory
        if any(run_dir.path.exists() for _, run_dir in batch):
            # Another command may have finished these, in which case the next batch can need the other lock.
            return self.refresh().lock(stack)
        return self
