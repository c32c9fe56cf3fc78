"""The search for the change that speeds up each algorithm most.

1. Run the unchanged experiment to its target.
2. Screen each change with one short run, which gives its gain in samples per second.
3. Run the most promising change to the target, on the same seeds as in step 1. Repeat while another could beat it.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from testbed.analysis.algorithm_names import format_algorithm
from testbed.analysis.checks.simulation import format_ignored_settings
from testbed.analysis.text.formatting import format_count, join_names, list_names
from testbed.errors import EmulationUnavailableError, IncompleteError, UserError
from testbed.network.dynamics import RANDOM_KINDS
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, tune_experiment
from testbed.runner.loading import install_builtin_datasets
from testbed.runner.settings_checks import warn_about_ignored_settings
from testbed.spec.expand import expand
from testbed.spec.experiment import Experiment
from testbed.spec.metric import STEP_TIME
from testbed.spec.run import AlgorithmConfig
from testbed.spec.sections.relax import MAX_FACTOR, Relaxation
from testbed.spec.sections.seeds import MAX_NUM_SEEDS
from testbed.spec.sim_limits import PACKETS, list_unsupported
from testbed.spec.sweep import Sweep
from testbed.tools.what_if import measurement
from testbed.tools.what_if.candidates import SUBJECTS, describe_change, format_relax, list_candidates
from testbed.tools.what_if.findings import MIN_SPEEDUP, SUFFIX, AlgorithmGains, Findings, Gain
from testbed.tools.what_if.stages import StageRunner

LATENCY_FRACTION = 0.4
"""Fraction of the time that is due to latency, from which one round trip more per message distorts a result."""

MIN_SEEDS = 3
MAX_SEEDS = 4
"""Bounds of the default number of seeds, which is otherwise that of the experiment."""
MIN_EVALUATIONS = 5
"""Number of evaluations before the target below which their interval distorts a speedup."""


@dataclass(frozen=True)
class Request:
    """The options of `testbed what-if`; see `testbed.what_if`."""

    factor: float = 2.0
    seeds: int | None = None
    confirm: int | None = None
    engine: str | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.factor, int | float) or not 1 < self.factor <= MAX_FACTOR:
            raise UserError(f"invalid factor: expected a number above 1 and up to {MAX_FACTOR}, got {self.factor!r}")
        for name, value in (("seeds", self.seeds), ("confirm", self.confirm)):
            if value is not None and (not isinstance(value, int) or not 1 <= value <= MAX_NUM_SEEDS):
                raise UserError(f"invalid {name}: expected a count from 1 to {MAX_NUM_SEEDS}, got {value!r}")


@dataclass
class _Candidates:
    """The changes of one algorithm, and what is known about them so far."""

    experiment: Experiment
    """The unchanged experiment, with only this algorithm."""
    times: measurement.Times
    screening: Experiment | None
    """Its shortened version; None if every change runs in full."""
    errors: list[str]
    """Reasons why the unchanged runs are invalid, such as a stall."""
    gains: dict[Relaxation, Gain] = field(default_factory=dict)
    pending: dict[Relaxation, float] = field(default_factory=dict)
    """The speedup that each unconfirmed change might give."""

    def take_best(self, count: int, threshold: float = 0.0) -> list[Relaxation]:
        """Remove and return up to `count` of the most promising changes that might reach `threshold`.

        Without screening, nothing is known about the changes, so all are returned.
        """
        ranked = sorted(self.pending, key=lambda change: -self.pending[change])
        if self.screening:
            ranked = [change for change in ranked[:count] if self.pending[change] >= threshold]
        for change in ranked:
            del self.pending[change]
        return ranked

    def take_rival(self) -> list[Relaxation]:
        """Remove and return the next change, if it might beat those that are confirmed."""
        best = max([1.0, *(gain.speedup.factor for gain in self.gains.values() if gain.speedup)])
        kinds = {change.kind for change, gain in self.gains.items() if gain.time is not None}
        # Changes of one kind affect learning alike, so screening has already ranked them.
        self.pending = {change: promise for change, promise in self.pending.items() if change.kind not in kinds}
        return self.take_best(1, threshold=max(MIN_SPEEDUP, best / MIN_SPEEDUP))

    def summarise(self) -> AlgorithmGains:
        run = expand(self.experiment)[0]
        return AlgorithmGains(
            label=run.algorithm.label,
            name=format_algorithm([run.algorithm]),
            measure=self.times.measure,
            time=self.times.median,
            gains=tuple(sorted(self.gains.values(), key=lambda gain: gain.rank)),
            baseline=str(RunDir.for_run(Path(), run).path),
        )


def find_gains(
    sweep: Sweep, request: Request, results: Path, options: ExecutionOptions, listener: Listener
) -> tuple[Findings, int]:
    """Rank the changes for each algorithm of an experiment. Return the findings and the number of failed runs.

    Raises:
        UserError: If the sweep has several configurations, or cannot run.
        IncompleteError: If no algorithm finishes its unchanged runs.
    """
    if len(sweep.configs) > 1:
        example = " ".join(f'--only "{axis}={value}"' for axis, value in sweep.configs[0].values.items())
        raise UserError(f"{sweep.name} has {len(sweep.configs)} configurations; select one, as in {example}")
    install_builtin_datasets(sweep)
    warn_about_ignored_settings(sweep)
    experiment = _prepare(tune_experiment(sweep, results, options, listener).first, request)
    runner = StageRunner(sweep.tuning_dir + SUFFIX, results, options, listener)

    algorithms = _run_unchanged(experiment, request.factor, runner)
    if not algorithms:
        raise IncompleteError(f"the unchanged experiment failed; {runner.failures[0]}")
    _screen(algorithms, runner)
    notes = []
    if request.engine is None and sweep.first.engine == "virtual" and any(map(_depends_on_slow_start, algorithms)):
        with suppress(EmulationUnavailableError):  # the simulated times then get a warning
            algorithms = _emulate_unchanged(algorithms, runner)
            experiment = experiment.model_copy(update={"engine": "virtual"})
            notes.append("The short runs are simulated; the others are emulated, because latency dominates")
    _confirm([(item, change) for item in algorithms for change in item.take_best(request.confirm or 1)], runner)
    if request.confirm is None:
        _confirm([(item, change) for item in algorithms for change in item.take_rival()], runner)

    summaries = tuple(item.summarise() for item in algorithms)
    warnings = tuple(dict.fromkeys(_iter_warnings(experiment, algorithms, runner.failures)))
    notes += _iter_notes(sweep.first, summaries)
    return Findings(experiment.engine, experiment.seeds, summaries, warnings, tuple(notes)), len(runner.failures)


def _prepare(experiment: Experiment, request: Request) -> Experiment:
    """Return the tuned experiment without its controls, on the seeds and the engine that all stages use."""
    entries = [entry for entry in experiment.algorithms if not entry.is_control] or experiment.algorithms
    has_programs = any(entry.programs for entry in entries)
    needs_emulation = has_programs or experiment.network.network.controller or _list_unsimulated(experiment)

    count = min(MAX_SEEDS, len(experiment.seeds))
    if all(_can_screen(experiment, entry) for entry in entries):
        count = max(MIN_SEEDS, count)
    reserved = {*experiment.seeds, *(experiment.tune.seeds if experiment.tune else ())}
    further = (seed for seed in itertools.count(1) if seed not in reserved)
    seeds = itertools.islice(itertools.chain(experiment.seeds, further), request.seeds or count)
    update = {
        "algorithms": tuple(replace(entry, max_seeds=None) for entry in entries),
        "engine": request.engine or (experiment.engine if needs_emulation else "sim"),
        "seeds": tuple(seeds),
        "tune": None,
    }
    return experiment.model_copy(update=update)


def _can_screen(experiment: Experiment, entry: AlgorithmConfig) -> bool:
    """Return whether runs can be shortened. Programs ignore sample limits, and timed steps are short already."""
    return not entry.programs and experiment.horizon.target[0] != STEP_TIME.name


def _list_unsimulated(experiment: Experiment) -> list[str]:
    """Return the settings of an experiment that the simulator would ignore."""
    return [label for label in list_unsupported(expand(experiment)[0]) if label != PACKETS]


def _run_unchanged(experiment: Experiment, factor: float, runner: StageRunner) -> list[_Candidates]:
    """Run each algorithm to the target, and choose the changes to try on those that finish."""
    variants = []
    for entry in experiment.algorithms:
        horizon = experiment.horizon.model_copy(update={"until_target": _can_screen(experiment, entry)})
        single = experiment.model_copy(update={"algorithms": (entry,), "horizon": horizon})
        variants.append(runner.build_variant(single, None, "full"))
    runner.run("Running the unchanged experiment", variants)
    return [_choose_changes(variant, results, factor) for variant in variants if (results := runner.load(variant))]


def _choose_changes(experiment: Experiment, results: Results, factor: float) -> _Candidates:
    (entry,) = experiment.algorithms
    first = results.of_run(entry.label, experiment.seeds[0])
    screening = measurement.shorten(experiment, first) if _can_screen(experiment, entry) else None
    candidates = _Candidates(experiment, measurement.read_times(results), screening, measurement.list_errors(results))
    for change in list_candidates(experiment, first, measurement.get_duration(first), factor):
        is_local = bool(change.between or change.lan or change.workers)
        candidates.gains[change] = Gain(describe_change(change), format_relax([*experiment.relax, change]), is_local)
        candidates.pending[change] = 0.0
    return candidates


def _screen(algorithms: Sequence[_Candidates], runner: StageRunner) -> None:
    """Measure each change's gain in samples per second."""
    plans = []
    for item in algorithms:
        if item.screening:
            variants = {change: runner.build_variant(item.screening, change, "short") for change in (None, *item.gains)}
            plans.append((item, variants))
    runner.run("Screening the changes", [variant for _, variants in plans for variant in variants.values()])
    for item, variants in plans:
        baseline = runner.load(variants[None])
        for change, gain in item.gains.items():
            results = runner.load(variants[change])
            if baseline is None or results is None:
                continue
            throughput = measurement.compare_throughput(results, baseline)
            item.gains[change] = replace(gain, throughput=throughput)
            # Workers that never wait process no more samples on a faster network, but exchange more updates.
            promise = max(throughput.factor if throughput else 0.0, measurement.compare_traffic(results, baseline))
            item.pending[change] = gain.compute_priority(promise)


def _depends_on_slow_start(item: _Candidates) -> bool:
    """Return whether simulated times depend on TCP's window after an idle period, which can be a round trip off."""
    if item.experiment.engine != "sim" or not item.experiment.network.tcp.slow_start_after_idle:
        return False
    for change, gain in item.gains.items():
        if change.latency and gain.throughput:
            fraction = (1 - 1 / gain.throughput.factor) / (1 - 1 / change.latency)  # Amdahl's law
            return fraction >= LATENCY_FRACTION
    return False


def _emulate_unchanged(algorithms: Sequence[_Candidates], runner: StageRunner) -> list[_Candidates]:
    """Repeat the unchanged runs on the virtual engine, so that the changes are confirmed there."""
    experiments = [item.experiment.model_copy(update={"engine": "virtual"}) for item in algorithms]
    variants = [runner.build_variant(experiment, None, "full") for experiment in experiments]
    runner.run("Emulating the unchanged experiment", variants)
    emulated = []
    for item, variant in zip(algorithms, variants, strict=True):
        if results := runner.load(variant):
            times = measurement.read_times(results)
            emulated.append(replace(item, experiment=variant, times=times, errors=measurement.list_errors(results)))
    if not emulated:
        raise IncompleteError(f"the emulated runs failed; use --engine sim, or see {runner.failures[-1]}")
    return emulated


def _confirm(chosen: Sequence[tuple[_Candidates, Relaxation]], runner: StageRunner) -> None:
    """Measure the chosen changes in time to target."""
    variants = [runner.build_variant(item.experiment, change, "full") for item, change in chosen]
    runner.run(f"Confirming {format_count(len(chosen), 'change')}", variants)
    for (item, change), variant in zip(chosen, variants, strict=True):
        if results := runner.load(variant):
            times = measurement.read_times(results)
            item.gains[change] = replace(item.gains[change], speedup=times.compare(item.times), time=times.median)


def _iter_warnings(experiment: Experiment, algorithms: Sequence[_Candidates], failures: Sequence[str]) -> Iterator[str]:
    if failures:
        yield f"{format_count(len(failures), 'run')} failed, so the ranking is incomplete; see {failures[0]}"
    if experiment.engine == "sim" and (ignored := _list_unsimulated(experiment)):
        yield f"{format_ignored_settings(ignored)}; use --engine virtual"
    if any(map(_depends_on_slow_start, algorithms)):
        yield "latency dominates, and the simulator can misjudge TCP slow start by a round trip; use --engine virtual"
    missed = []
    coarse = []
    for item in algorithms:
        name = format_algorithm(item.experiment.algorithms)
        yield from item.errors
        if math.isinf(item.times.median) and not item.errors:
            missed.append(name)
        times = [item.times.median, *(gain.time for gain in item.gains.values() if gain.time)]
        if 0 < min(times) < MIN_EVALUATIONS * item.times.resolution:
            coarse.append(name)
    if missed:
        yield f"most unchanged runs of {list_names(missed)} miss the target; extend the horizon or ease horizon.target"
    if coarse:
        problem = f"the times of {list_names(coarse)} span fewer than {MIN_EVALUATIONS} evaluations"
        yield f"{problem}, which distorts their ratio; reduce horizon.evaluate_every"


def _iter_notes(experiment: Experiment, algorithms: Sequence[AlgorithmGains]) -> Iterator[str]:
    intervals = [item.best.speedup.interval for item in algorithms if item.best and item.best.speedup]
    if any(interval and interval[0] <= 1 for interval in intervals):
        yield "To narrow the intervals, raise --seeds; finished runs are kept"
    has_unconfirmed = any(gain.time is None for item in algorithms for gain in item.gains)
    if has_unconfirmed and any(event.kind in RANDOM_KINDS for event in experiment.network.events):
        yield "Short runs see few of the random events; to run more changes to the target, use --confirm 4"
    absent = []
    for kind, subject in SUBJECTS.items():
        if not Relaxation.model_validate({kind: 2}).has_effect(experiment.network, experiment.compute):
            absent.append(subject)
    if absent:
        yield f"Not tried, because the experiment sets no such limit: {join_names(absent)}"
    if experiment.tune:
        yield "Every change keeps the tuned hyperparameters, whereas testbed run tunes a changed experiment again"
    if experiment.workload.scale != 1:
        yield "workload.scale can distort the effects of latency, loss and queues"
