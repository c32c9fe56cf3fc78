"""The changes of one algorithm, and the choice of those that run to the target."""

from dataclasses import dataclass, field
from functools import reduce
from pathlib import Path

from testbed.analysis.algorithm_names import format_algorithm
from testbed.listing import join_names
from testbed.record.run_dir import RunDir
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment import Experiment
from testbed.spec.sections.relax import Relaxation
from testbed.tools.what_if.candidates import describe_change, format_relax
from testbed.tools.what_if.findings import MIN_SPEEDUP, AlgorithmGains, Gain, Group
from testbed.tools.what_if.free_changes import BBR, combine_changes, list_requirements
from testbed.tools.what_if.measurement import Times

type ChangeSet = tuple[Relaxation, ...]
"""Changes that are applied together; usually only one."""
MIN_PROMISE = 1.01
"""Speedup from which an unconfirmed TCP setting joins the combination. It may gain more once another limit is gone."""


@dataclass
class ChangeSelection:
    """The changes of one algorithm, and what is known about them so far."""

    experiment: Experiment
    """The unchanged experiment, with only this algorithm."""
    times: Times
    screening: Experiment | None
    """Its shortened version; None if every change runs in full."""
    errors: list[str] = field(default_factory=list)
    """Reasons why the unchanged runs are invalid, such as a stall."""
    gains: dict[ChangeSet, Gain] = field(default_factory=dict)
    promises: dict[ChangeSet, float] = field(default_factory=dict)
    """The speedup that each change might give, judging by its short run."""
    tried: set[ChangeSet] = field(default_factory=set)
    """The changes that were run to the target, even if those runs failed."""

    def add(self, changes: ChangeSet) -> None:
        """Add a candidate."""
        tcp = reduce(Experiment.apply_relaxation, changes, self.experiment).network.tcp
        self.gains[changes] = Gain(
            change=join_names([describe_change(change) for change in changes]),
            relax=format_relax([*self.experiment.relax, *changes]),
            is_local=any(change.between or change.lan or change.workers for change in changes),
            requirements=tuple(text for change in changes for text in list_requirements(change, tcp)),
        )

    @property
    def may_gain_from_bbr(self) -> bool:
        """Whether BBR is promising in its short run."""
        return self.promises.get((BBR,), 0.0) >= MIN_SPEEDUP

    def choose_first(self, count: int | None) -> list[ChangeSet]:
        """Return the `count` most promising changes, or by default all promising free ones and the best paid one."""
        pending = self._list_pending()
        if self.screening is None:
            return pending
        # Workers that compute in vain during an outage process no fewer samples, so screening cannot judge it.
        chosen = [changes for changes in pending if changes[0].kind == "outages"]
        if count:
            possible = [changes for changes in pending if self.gains[changes].group != "diagnosis"]
            return list(dict.fromkeys([*chosen, *pending[:count], *possible[:count]]))
        free = self._list_promising("free", MIN_SPEEDUP)
        sites = [changes for changes in free if changes[0].server]
        paid = [changes for changes in self._list_promising("paid", 0.0) if changes not in chosen]
        chosen += [changes for changes in free if changes not in sites[1:]]
        return chosen + paid[:1]

    def choose_rivals(self) -> list[ChangeSet]:
        """Return another paid change and lower latency, if they might beat the confirmed paid changes."""
        factors = [gain.speedup.factor for gain in self.gains.values() if gain.speedup and gain.group == "paid"]
        threshold = max(MIN_SPEEDUP, max(factors, default=1.0) / MIN_SPEEDUP)
        # Changes of one kind affect learning alike, so screening has already ranked them.
        kinds = {changes[0].kind for changes in self.tried}
        paid = [changes for changes in self._list_promising("paid", threshold) if changes[0].kind not in kinds]
        return paid[:1] + self._list_promising("diagnosis", threshold)

    def add_combination(self) -> list[ChangeSet]:
        """Add and return the combination of the free changes that help, unless fewer than two can be combined."""
        helpful = [changes for changes, gain in self.gains.items() if gain.group == "free" and gain.helps]
        helpful.sort(key=lambda changes: self.gains[changes].rank)
        if helpful:
            helpful += [changes for changes in self._list_promising("free", MIN_PROMISE) if not changes[0].server]
        combination = combine_changes([change for changes in helpful for change in changes])
        if not combination or combination in self.gains:
            return []
        self.add(combination)
        return [combination]

    def summarise(self) -> AlgorithmGains:
        """Return the ranked changes."""
        run = expand(self.experiment)[0]
        return AlgorithmGains(
            label=run.algorithm.label,
            name=format_algorithm([run.algorithm]),
            measure=self.times.measure,
            time=self.times.median,
            gains=tuple(sorted(self.gains.values(), key=lambda gain: gain.rank)),
            baseline=str(RunDir.for_run(Path(), run).path),
        )

    def _list_pending(self) -> list[ChangeSet]:
        """Return the changes that can still be confirmed, the most promising first."""
        excluded = set(self.tried)
        if self.experiment.engine != "virtual":  # sim would change its model, and the kernel of live may lack BBR
            excluded.add((BBR,))
        pending = [changes for changes in self.gains if changes not in excluded]
        return sorted(pending, key=lambda changes: -self.promises.get(changes, 0.0))

    def _list_promising(self, group: Group, threshold: float) -> list[ChangeSet]:
        members = [changes for changes in self._list_pending() if self.gains[changes].group == group]
        return [changes for changes in members if self.promises.get(changes, 0.0) >= threshold]
