"""The search for the change that speeds up each algorithm most.

1. Run the unchanged experiment to its target, unless the user has.
2. Screen each change with one short run, which gives its gain in samples per second.
3. Run the promising changes to the target, on the same seeds as in step 1.
4. Do the same for the free changes together, and for any change that could beat the confirmed ones.
"""

import itertools
import math
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import reduce
from pathlib import Path

from testbed.analysis.algorithm_names import format_algorithm
from testbed.analysis.checks.simulation import format_ignored_settings
from testbed.errors import EmulationUnavailableError, IncompleteError, UserError
from testbed.listing import format_count, join_names, list_names
from testbed.network.dynamics import RANDOM_KINDS
from testbed.record.results import Results
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, tune_experiment
from testbed.runner.loading import install_builtin_datasets
from testbed.runner.validation.settings_checks import warn_about_ignored_settings
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.sweep import Sweep
from testbed.spec.metric import STEP_TIME
from testbed.spec.run import AlgorithmConfig
from testbed.spec.sections.relax import MAX_FACTOR, Relaxation
from testbed.spec.sections.seeds import MAX_NUM_SEEDS
from testbed.spec.sim_limits import PACKETS, list_unsupported
from testbed.tools.what_if import measurement
from testbed.tools.what_if.candidates import SUBJECTS, list_candidates
from testbed.tools.what_if.findings import SUFFIX, AlgorithmGains, Findings
from testbed.tools.what_if.free_changes import BBR
from testbed.tools.what_if.selection import ChangeSelection, ChangeSet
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
    if not sweep.first.horizon.has_target:
        raise UserError(f"{sweep.name}: what-if compares times to a target, but there is none; add horizon.target")
    install_builtin_datasets(sweep)
    warn_about_ignored_settings(sweep)
    experiment = _prepare(tune_experiment(sweep, results, options, listener).first, request)
    _, slash, cell = sweep.first.name.partition("/")
    runner = StageRunner(sweep.tuning_dir + SUFFIX, results, options, listener, source=sweep.tuning_dir + slash + cell)

    may_emulate = request.engine is None and sweep.first.engine == "virtual" and experiment.engine == "sim"
    # Until the engine of the confirmation is known, further seeds might run in vain.
    pilot = experiment.model_copy(update={"seeds": experiment.seeds[:1]}) if may_emulate else experiment
    algorithms = _run_unchanged(pilot, request.factor, runner)
    _screen(algorithms, runner)
    notes = []
    if may_emulate and (reason := _explain_emulation(algorithms)):
        with suppress(EmulationUnavailableError):  # the simulated times then get a warning
            algorithms = _repeat_unchanged(algorithms, "virtual", experiment.seeds, runner)
            experiment = experiment.model_copy(update={"engine": "virtual"})
            notes.append(f"The short runs are simulated; the others are emulated, because {reason}")
    if may_emulate and experiment.engine == "sim":
        algorithms = _repeat_unchanged(algorithms, "sim", experiment.seeds, runner)

    _confirm([(item, changes) for item in algorithms for changes in item.choose_first(request.confirm)], runner)
    chosen = [(item, changes) for item in algorithms for changes in item.add_combination()]
    if request.confirm is None:
        chosen += [(item, changes) for item in algorithms for changes in item.choose_rivals()]
    _confirm(chosen, runner)
    notes += _iter_bbr_notes(algorithms)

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


def _run_unchanged(experiment: Experiment, factor: float, runner: StageRunner) -> list[ChangeSelection]:
    """Run each algorithm to the target, and choose the changes to try on those that finish."""
    singles = []
    for entry in experiment.algorithms:
        horizon = experiment.horizon.model_copy(update={"until_target": _can_screen(experiment, entry)})
        singles.append(experiment.model_copy(update={"algorithms": (entry,), "horizon": horizon}))
    baselines = _run_baselines(singles, runner)
    return [_choose_changes(*baseline, factor) for baseline in baselines if baseline]


def _repeat_unchanged(
    algorithms: Sequence[ChangeSelection], engine: str, seeds: tuple[int, ...], runner: StageRunner
) -> list[ChangeSelection]:
    """Run the unchanged experiment on the engine and the seeds that will confirm the changes."""
    experiments = [item.experiment.model_copy(update={"engine": engine, "seeds": seeds}) for item in algorithms]
    repeated = []
    for item, baseline in zip(algorithms, _run_baselines(experiments, runner), strict=True):
        if baseline:
            experiment, results = baseline
            times = measurement.read_times(results)
            repeated.append(replace(item, experiment=experiment, times=times, errors=measurement.list_errors(results)))
    return repeated


def _run_baselines(experiments: Sequence[Experiment], runner: StageRunner) -> list[tuple[Experiment, Results] | None]:
    """Return each experiment, named after the directory of its runs, and its results; None for those that fail."""
    engine = experiments[0].engine
    variants = [runner.build_baseline(experiment) for experiment in experiments]
    runner.run(f"Running the unchanged experiment on {engine}", variants)
    baselines = []
    for experiment, variant in zip(experiments, variants, strict=True):
        results = runner.load(variant)
        named = experiment.model_copy(update={"name": variant.name})
        baselines.append((named, results) if results else None)
    if not any(baselines):
        raise IncompleteError(f"the unchanged experiment failed on the {engine} engine; {runner.failures[-1]}")
    return baselines


def _choose_changes(experiment: Experiment, results: Results, factor: float) -> ChangeSelection:
    (entry,) = experiment.algorithms
    first = results.of_run(entry.label, experiment.seeds[0])
    screening = measurement.shorten(experiment, first) if _can_screen(experiment, entry) else None
    item = ChangeSelection(experiment, measurement.read_times(results), screening, measurement.list_errors(results))
    for change in list_candidates(experiment, first, measurement.get_training_time(first), factor):
        item.add((change,))
    return item


def _screen(algorithms: Sequence[ChangeSelection], runner: StageRunner) -> None:
    """Measure each change's gain in samples per second."""
    plans = [(item, dict(_plan_short_runs(item, runner))) for item in algorithms]
    runner.run("Screening the changes", [variant for _, pairs in plans for pair in pairs.values() for variant in pair])
    for item, pairs in plans:
        references = {reference.name: reference for reference, _ in pairs.values()}
        baselines = {name: runner.load(reference) for name, reference in references.items()}
        for changes, (reference, variant) in pairs.items():
            baseline = baselines[reference.name]
            results = runner.load(variant)
            if baseline is None or results is None:
                continue
            gain = item.gains[changes]
            throughput = measurement.compare_throughput(results, baseline)
            if BBR not in changes or variant.engine != "sim":  # simulated BBR is too rough to be shown
                item.gains[changes] = replace(gain, throughput=throughput)
            # Workers that never wait process no more samples on a faster network, but exchange more updates.
            promise = max(throughput.factor if throughput else 0.0, measurement.compare_traffic(results, baseline))
            item.promises[changes] = gain.compute_priority(promise)


def _plan_short_runs(
    item: ChangeSelection, runner: StageRunner
) -> Iterator[tuple[ChangeSet, tuple[Experiment, Experiment]]]:
    """Yield each change that can be screened, with the short runs without and with it."""
    if item.screening is None:
        return
    unchanged = runner.build_variant(item.screening, None, "short")
    for (change,) in item.gains:
        reference = unchanged
        if change == BBR and unchanged.engine == "live":
            continue
        if change == BBR and unchanged.engine == "sim":  # only the flow model has BBR, so both runs use that
            sim = unchanged.sim.model_copy(update={"model": "flow"})
            reference = runner.build_variant(unchanged.model_copy(update={"sim": sim}), None, "short-flow")
        yield (change,), (reference, runner.build_variant(reference, change, "short"))


def _explain_emulation(algorithms: Sequence[ChangeSelection]) -> str:
    """Return why the simulator cannot confirm the changes, or an empty string if it can."""
    if any(map(_depends_on_slow_start, algorithms)):
        return "latency dominates"
    if any(item.may_gain_from_bbr for item in algorithms):
        return "the simulator only approximates BBR"
    return ""


def _iter_bbr_notes(algorithms: Sequence[ChangeSelection]) -> Iterator[str]:
    """Explain why BBR has no figure, unless the changes were confirmed on the virtual engine."""
    untested = [item for item in algorithms if (BBR,) in item.gains and item.experiment.engine != "virtual"]
    if any(item.may_gain_from_bbr or (BBR,) not in item.promises for item in untested):
        yield "BBR is free and may help, but only --engine virtual can confirm it"
    elif untested:
        yield "BBR did not help in a rough simulation; --engine virtual can confirm that"


def _depends_on_slow_start(item: ChangeSelection) -> bool:
    """Return whether simulated times depend on TCP's window after an idle period, which can be a round trip off."""
    if item.experiment.engine != "sim" or not item.experiment.network.tcp.slow_start_after_idle:
        return False
    for (change, *_), gain in item.gains.items():
        if change.latency and gain.throughput:
            fraction = (1 - 1 / gain.throughput.factor) / (1 - 1 / change.latency)  # Amdahl's law
            return fraction >= LATENCY_FRACTION
    return False


def _confirm(chosen: Sequence[tuple[ChangeSelection, ChangeSet]], runner: StageRunner) -> None:
    """Measure the chosen changes in time to target."""
    variants = []
    for item, (*others, last) in chosen:
        experiment = reduce(Experiment.apply_relaxation, others, item.experiment)
        variants.append(runner.build_variant(experiment, last, "full"))
    runner.run(f"Confirming {format_count(len(chosen), 'change')}", variants)
    for (item, changes), variant in zip(chosen, variants, strict=True):
        item.tried.add(changes)
        if results := runner.load(variant):
            times = measurement.read_times(results)
            item.gains[changes] = replace(item.gains[changes], speedup=times.compare(item.times), time=times.median)


def _iter_warnings(
    experiment: Experiment, algorithms: Sequence[ChangeSelection], failures: Sequence[str]
) -> Iterator[str]:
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
        yield "To narrow the intervals, raise --seeds (seeds in Python); finished runs are kept"
    has_unconfirmed = any(gain.time is None for item in algorithms for gain in item.gains)
    if has_unconfirmed and any(event.kind in RANDOM_KINDS for event in experiment.network.events):
        action = "to run more changes to the target, use --confirm 8 (confirm=8 in Python)"
        yield f"Short runs see few of the random events; {action}"
    absent = []
    for kind, subject in SUBJECTS.items():
        if not Relaxation.model_validate({kind: 2}).has_effect(experiment.network, experiment.compute):
            absent.append(subject)
    if absent:
        yield f"Not tried, because the experiment sets no such limit: {join_names(absent)}"
    labels = {item.label for item in algorithms}
    untuned = [entry for entry in experiment.algorithms if entry.label in labels and not entry.is_tuned]
    if experiment.tune:
        yield "Every change keeps the tuned hyperparameters, whereas testbed run tunes a changed experiment again"
    elif any(_can_screen(experiment, entry) for entry in untuned):
        yield "Hyperparameters, such as local steps, are also free; to search them, add tune: {trials: 12}"
    if experiment.workload.scale != 1:
        yield "workload.scale can distort the effects of latency, loss and queues"
