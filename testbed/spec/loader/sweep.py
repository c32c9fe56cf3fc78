"""Loading of an experiment file as a sweep, with one experiment per matrix cell."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property, partial
from pathlib import Path

from testbed.spec.catalogue import Catalogue
from testbed.spec.loader.batch_axis import scale_steps
from testbed.spec.loader.document import parse_experiment
from testbed.spec.loader.expand import expand, with_engine
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.matrix import KEY as MATRIX
from testbed.spec.loader.matrix import expand_matrix, format_cell_name, list_axis_spellings
from testbed.spec.loader.source_file import SourceFile
from testbed.spec.loader.table_context import find_partial_files, list_swept_workers
from testbed.spec.parsing.diagnostics import Diagnostic, raise_diagnostics
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec
from testbed.spec.search.planning import count_repeats
from testbed.spec.sections.seeds import format_count_hint

MAX_RUNS = 100_000
"""Maximum number of runs in a file, including tuning trials. Planning keeps all of them in memory."""


@dataclass(frozen=True)
class SweepConfig:
    """Experiment of one matrix cell, with axis labels such as {"bandwidth": "5 Mbit/s"}."""

    values: Mapping[str, str]
    experiment: Experiment
    unmasked_values: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    """The same labels, with credentials as the file has them."""


@dataclass(frozen=True)
class Sweep:
    """All experiments in a file."""

    name: str
    """Name of the result directory, which has one subdirectory per matrix cell."""
    configs: tuple[SweepConfig, ...]
    tuning_dir: str = ""
    """Name of the tuning directory. Unaffected by `--engine`, because trials use `tune.engine`."""
    arguments: tuple[str, ...] = field(default=(), compare=False)
    """`testbed run` arguments that select this file and engine; empty if the experiment was not read from a file."""
    estimate_scaling: bool = field(default=True, compare=False)
    """Whether to estimate the error of `workload.scale`; False for preliminary runs whose times are not reported."""
    axis_spellings: Sequence[tuple[str, ...]] = field(default=(), compare=False)
    """The names that the axes may have in stored results, such as ("bandwidth",) and ("rate",)."""
    only: tuple[str, ...] = field(default=(), compare=False)
    """`--only` selections that `configs` is limited to."""
    whole: Sweep | None = field(default=None, compare=False, repr=False)
    """The sweep before those selections; None if there are none."""
    seeds_hint: str = field(default="", compare=False)
    """A warning if `seeds` names one seed but looks like a number of seeds."""
    source: SourceFile | None = field(default=None, compare=False, repr=False)
    """The file as it was read; None if there is none."""
    pcap: tuple[str, ...] = field(default=(), compare=False)
    """Links whose packets the main runs capture."""

    @property
    def first(self) -> Experiment:
        """First experiment. The others differ only in the swept fields and in their tuning finalists."""
        return self.configs[0].experiment

    @property
    def has_matrix(self) -> bool:
        """Whether the file has a matrix."""
        return bool(self.configs[0].values)

    @property
    def is_whole_file(self) -> bool:
        """Whether this is a file as it was written, without `--only` or `--set`."""
        return self.source is not None and not self.only and "--set" not in self.arguments

    @property
    def omits_algorithms(self) -> bool:
        """Whether `--only` leaves out some algorithms of a configuration that it selects."""
        counts = [(config.values, len(config.experiment.algorithms)) for config in (self.whole or self).configs]
        return any((config.values, len(config.experiment.algorithms)) not in counts for config in self.configs)

    @property
    def has_auto_seeds(self) -> bool:
        """Whether any configuration has `seeds: auto`."""
        return any(config.experiment.stopping_rule for config in self.configs)

    @cached_property
    def runs(self) -> list[RunSpec]:
        """Runs of all configurations."""
        return [run for config in self.configs for run in expand(config.experiment)]

    def replace_experiments(self, changed: Mapping[str, Experiment]) -> Sweep:
        """Return the sweep with other experiments for the configurations that `changed` names."""
        configs = (replace(old, experiment=changed.get(old.experiment.name, old.experiment)) for old in self.configs)
        return replace(self, configs=tuple(configs)) if changed else self

    def assume_finalists(self) -> Sweep:
        """Return the sweep with only its first `tune.finalists` algorithms, as placeholders until tuning has ended."""
        assumed = {}
        for experiment in (config.experiment for config in self.configs):
            if experiment.tune is not None and (count := experiment.tune.finalists):
                first = [item.label for item in experiment.algorithms if not item.programs and not item.is_control]
                labels = {*experiment.always_advancing, *first[:count]}
                selected = tuple(item for item in experiment.algorithms if item.programs or item.label in labels)
                assumed[experiment.name] = experiment.model_copy(update={"algorithms": selected})
        return self.replace_experiments(assumed)

    def rename_axes(self, names: Sequence[str]) -> Sweep:
        """Return a copy whose axes, and therefore directories, have other names."""
        configs = []
        for config in self.configs:
            values = dict(zip(names, config.values.values(), strict=True))
            experiment = config.experiment.model_copy(update={"name": f"{self.name}/{format_cell_name(values)}"})
            unmasked = dict(zip(names, config.unmasked_values.values(), strict=False))
            configs.append(SweepConfig(values, experiment, unmasked))
        return replace(self, configs=tuple(configs))


def parse_sweep(
    document: Document, path: Path, catalogue: Catalogue, networks: Iterable[Path] = (), engine: str | None = None
) -> Sweep:
    """Build a sweep from the parsed content of the file at `path`, optionally overriding the engine.

    Raises:
        SpecError: With all errors of the first invalid matrix cell.
    """
    configs, tuning_dir = [], ""
    cells = scale_steps(document, expand_matrix(document))
    num_runs = 0
    num_trials = 0
    is_uniform = all(
        cell.document.value.get(key) == cells[0].document.value.get(key)
        for cell in cells[1:]
        for key in ("seeds", "algorithms", "programs")
    )
    networks = tuple(networks)
    list_workers = cache(partial(list_swept_workers, [cell.document for cell in cells], networks, path.parent))
    for cell in cells:
        original = parse_experiment(cell.document, path, catalogue, networks, engine, list_workers)
        size = sum(len(original.get_seeds(entry)) for entry in original.algorithms)
        num_runs += size
        _check_size(document, size * len(cells) if is_uniform else num_runs)  # before parsing the other cells
        num_trials += count_trial_runs(original)
        _check_trials(document, num_runs, num_trials)
        tuning_dir, experiment = original.name, with_engine(original, engine)
        _check_tunable(experiment, cell.document)
        name = f"{experiment.name}/{cell.name}" if cell.values else experiment.name
        configs.append(SweepConfig(cell.values, experiment.model_copy(update={"name": name}), cell.unmasked_values))
    if message := find_partial_files([config.experiment.workload.data for config in configs], catalogue):
        raise_diagnostics([Diagnostic(document.file, document.line((MATRIX,)), (MATRIX,), message)], document.file)
    name = configs[0].experiment.name.partition("/")[0]
    hint = format_count_hint(document.value.get("seeds"))
    return Sweep(name, tuple(configs), tuning_dir, axis_spellings=list_axis_spellings(document), seeds_hint=hint)


def _check_size(document: Document, num_runs: int) -> None:
    if num_runs > MAX_RUNS:
        loc = ("seeds" if "seeds" in document.value else MATRIX,)
        problem = f"seeds x algorithms x configurations gives at least {num_runs:,} runs; the maximum is {MAX_RUNS:,}"
        message = f"{problem}. Use fewer, or divide the experiment among several files."
        raise_diagnostics([Diagnostic(document.file, document.line(loc), loc, message)], document.file)


def count_trial_runs(experiment: Experiment) -> int:
    """Return the number of trial runs of a new search, with its repeats and without the short stages of a grid."""
    tune = experiment.tune
    if tune is None:
        return 0
    if tune.trials is None:
        num_algorithms = sum(not config.programs for config in experiment.algorithms)
        return len(tune.seeds) * len(tune.lr) * num_algorithms
    num_points = {label: len(search.points) for label, search in experiment.searches.items()}
    repeats = {label: count_repeats(count) for label, count in num_points.items()}
    kept = [repeats[label] for label in repeats if label in experiment.always_advancing]
    others = [repeats[label] for label in repeats if label not in experiment.always_advancing]
    finalists = sorted(others, reverse=True)[: tune.finalists]  # at worst, those that need most repeats
    return len(tune.seeds) * sum(num_points.values()) + sum(kept) + sum(finalists)


def _check_trials(document: Document, num_runs: int, num_trials: int) -> None:
    if num_runs + num_trials > MAX_RUNS:
        loc = ("tune" if "tune" in document.value else MATRIX,)
        problem = f"tuning trials bring the total to at least {num_runs + num_trials:,} runs"
        message = f"{problem}; the maximum is {MAX_RUNS:,}. Use fewer trials or tuning seeds."
        raise_diagnostics([Diagnostic(document.file, document.line(loc), loc, message)], document.file)


def _check_tunable(experiment: Experiment, document: Document) -> None:
    """Reject per-algorithm learning rates when tuning, because they would override the rate of every trial."""
    message = 'a per-algorithm "lr" cannot be combined with "tune"; remove one.'
    is_grid = experiment.tune is not None and experiment.tune.trials is None  # a search leaves that rate fixed
    locs = [("algorithms", i) for i, config in enumerate(experiment.algorithms) if is_grid and config.lr]
    raise_diagnostics([Diagnostic(document.file, document.line(loc), loc, message) for loc in locs], document.file)
