"""Seeded experiments whose learning curves are drawn instead of trained.

A score is drawn as an accuracy, and a loss is one minus it. Scores are multiples of 1/256, so their sums are exact.
"""

import math
from dataclasses import dataclass, replace
from random import Random

from testbed.record.results import Results
from testbed.record.tables import MEAN
from testbed.spec.horizon import NO_TARGET, Horizon
from testbed.spec.note_names import DIVERGED
from testbed.spec.sections.seeds import StoppingRule
from tests.support.frame_factory import make_results
from tests.support.result_factory import HORIZON, make_run_spec

ALGORITHMS = ("adpsgd", "fedavg", "nbsync", "netmax", "ssgd")
CONTROL, REFERENCE, PENDING = "local", "centralised", "asgd"
TARGET = 0.75
UNIT = 1 / 256
MAX_ROUNDS = 1000

Curve = tuple[tuple[float, float], ...]
"""The time and the accuracy of each evaluation."""


@dataclass(frozen=True)
class DrawnRun:
    """A run, which ends with its last evaluation."""

    curve: Curve
    has_diverged: bool = False


@dataclass(frozen=True)
class DrawnExperiment:
    """The runs of an experiment, by label and seed, and the settings of its analysis."""

    runs: dict[str, dict[int, DrawnRun]]
    has_target: bool
    is_loss: bool
    interval: float
    sustain: int = 1
    rule: StoppingRule | None = None
    own_gap: float = 0.0
    """Accuracy by which the control's own models are worse than their average."""
    has_pending: bool = False
    """Whether a further algorithm has yet to run."""

    def convert(self, accuracy: float) -> float:
        """Return an accuracy in the experiment's metric."""
        return 1 - accuracy if self.is_loss else accuracy

    @property
    def horizon(self) -> Horizon:
        is_limited = any(run.curve[-1][0] < HORIZON for runs in self.runs.values() for run in runs.values())
        return Horizon(
            HORIZON,
            self.interval,
            target=self.convert(TARGET) if self.has_target else NO_TARGET,
            metric="loss" if self.is_loss else "accuracy",
            rounds=MAX_ROUNDS if is_limited else None,
            sustain=self.sustain,
        )

    def build_results(self) -> Results:
        """Return what loading these runs would give."""
        specs, metrics, notes = [], {}, {}
        for label, runs in self.runs.items():
            for seed, run in runs.items():
                specs.append(replace(make_run_spec(label, seed), horizon=self.horizon))
                metrics[label, seed] = self._list_metrics(label, run)
                if run.has_diverged:
                    notes[label, seed] = [(HORIZON, "ps", DIVERGED, "", HORIZON)]
        results = replace(make_results(specs, metrics=metrics, notes=notes), stopping_rule=self.rule)
        if self.has_pending:
            results.runs.loc[len(results.runs)] = [PENDING, 1, "missing", "", "", ""]
        return results

    def _list_metrics(self, label: str, run: DrawnRun) -> list[tuple]:
        gaps = {MEAN: 0.0, "w0": self.own_gap} if label == CONTROL else {"ps": 0.0}
        distance = 1.0 if label == CONTROL else None
        rows = []
        for version, (time, score) in enumerate(run.curve, start=1):
            for node, gap in gaps.items():
                accuracy = score - gap
                loss = math.nan if run.has_diverged and time == HORIZON else 1 - accuracy
                rows.append((time, node, version, 320 * version, loss, accuracy, None, distance))
        return rows


def draw_experiment(number: int) -> DrawnExperiment:
    """Draw up to five algorithms with 1 to 12 seeds. They are often close, so that every verdict is common."""
    rng = Random(number)
    has_target = rng.random() < 0.7
    labels = rng.sample(ALGORITHMS, rng.choice([1, 2, 2, 3, 3, 3, 4, 5]))
    labels += [label for label in (CONTROL, REFERENCE) if rng.random() < 0.3]
    rule = None
    num_seeds = rng.choice([1, 2, 3, 3, 3, *range(1, 13)])
    if has_target and rng.random() < 0.3:
        num_seeds = max(num_seeds, 4)
        rule = StoppingRule(rng.choice([num_seeds, 13, 30]), rng.choice([0.1, 0.3]))
    experiment = DrawnExperiment(
        runs={},
        has_target=has_target,
        is_loss=rng.random() < 0.5,
        interval=rng.choice([1.0, 1.0, 2.0, 5.0, 10.0]),
        sustain=rng.choice([1, 1, 2, 3]) if has_target else 1,
        rule=rule,
        own_gap=rng.choice([0, 4, 40]) * UNIT,
        has_pending=rng.random() < 0.06,
    )
    typical_time = rng.choice([6, 25, 50, 50, 90, 115, 160])
    spread = rng.choice([0.0, 0.03, 0.15, 0.6])
    may_stop = has_target and rng.random() < 0.2
    may_diverge = not may_stop and rng.random() < 0.15
    for label in labels:
        count = rng.randint(1, num_seeds) if rng.random() < 0.1 else num_seeds
        time = typical_time * math.exp(rng.gauss(0, spread))
        end = rng.choice([HORIZON, 30.0, 60.0]) if may_stop else HORIZON
        risk = rng.choice([0, 0, 0.4, 1]) if may_diverge else 0
        experiment.runs[label] = _draw_runs(rng, experiment.interval, count, time, end, risk)
    if len(labels) > 1 and rng.random() < 0.1:
        experiment.runs[labels[1]] = experiment.runs[labels[0]]
    return experiment


def _draw_runs(rng: Random, interval: float, count: int, time: float, end: float, risk: float) -> dict[int, DrawnRun]:
    """Draw runs that cross the target around `time`, and diverge with the probability `risk`."""
    noise = rng.choice([0.0, 0.02, 0.02, 0.1, 0.4])
    runs = {}
    for seed in range(1, count + 1):
        crossing = interval * math.ceil(time * math.exp(rng.gauss(0, noise)) / interval)
        own_end = end if end == HORIZON else end + rng.choice([0, 0, 10])
        times = {interval, own_end - interval, own_end, *(crossing + interval * step for step in range(-1, 3))}
        scores = {}
        for now in sorted(now for now in times if 0 < now <= own_end):
            distance = max(-100, min(50, math.floor(30 * math.log(now / crossing))))
            scores[now] = TARGET + distance * UNIT
        if noise > 0.05 and rng.random() < 0.3:  # one evaluation is on the other side of the target
            now = rng.choice(list(scores))
            scores[now] = TARGET + (UNIT if scores[now] < TARGET else -UNIT)
        has_diverged = rng.random() < risk
        if has_diverged:
            scores[own_end] = 0.25
        runs[seed] = DrawnRun(tuple(scores.items()), has_diverged)
    return runs
