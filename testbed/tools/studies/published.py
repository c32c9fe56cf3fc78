"""Small summaries of finished experiments, from which the published tables are generated.

A summary is a JSON file with the statistics of every configuration, the selected hyperparameters, and what is needed to
detect that it is out of date: the revision of every component, and digests of the experiment and the guest kernel.
"""

import csv
import hashlib
import json
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pydantic import ConfigDict, TypeAdapter

from testbed.analysis.checks.summaries import restore_caveats
from testbed.analysis.comparison import summarise_sweep
from testbed.analysis.measures.retarget import retarget
from testbed.analysis.sweep import SweepSummary
from testbed.engines.virtual.kernel.lookup import read_metadata
from testbed.engines.virtual.kernel.recipe import compute_guest_digest
from testbed.errors import UserError
from testbed.record.annotations.learning_rates import TRIALS_FILE
from testbed.record.json_file import read_json
from testbed.record.revisions import get_revision, list_components
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.generated_files import read_partial_note
from testbed.runner.reporting.stored_runs import load_comparison
from testbed.runner.reuse.finished_runs import load_complete_results
from testbed.runner.tuner.tuning import apply_tuning, list_trials
from testbed.spec.hidden_values import mask_hidden_values
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.sweep import Sweep
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.system.atomic_write import write_atomically
from testbed.tools.studies.common import summarise_study
from testbed.tools.studies.trajectories import describe_software, hash_trajectories

DIGITS = 7
"""Significant digits of stored numbers."""


@dataclass(frozen=True)
class Selection:
    """The best tuning trial of one algorithm in one configuration."""

    settings: Mapping[str, Any]
    time: float | None = None
    """Seconds to the validation target; None if the trial was stopped before it."""
    score: float | None = None
    """Final validation score; None if training diverged."""


@dataclass(frozen=True)
class Publication:
    """The summary of a finished experiment."""

    __pydantic_config__ = ConfigDict(ser_json_inf_nan="constants", extra="forbid")

    file: str
    """Experiment file, relative to the root directory."""
    engine: str
    """Engine of the runs."""
    num_runs: int
    num_trials: int
    digest: str
    """Digest of the runs and the trials into which the file expands."""
    revisions: Mapping[str, int]
    """Revision of each component, which is the oldest one if the runs differ."""
    sweep: SweepSummary
    engine_option: str | None = None
    only: tuple[str, ...] = ()
    figure: str = ""
    """Path of the published copy of the experiment's figure, relative to the root directory."""
    selections: Mapping[str, Mapping[str, Selection]] = field(default_factory=dict)
    """Results of the search, by experiment name and algorithm."""
    settings: tuple[str, ...] = ()
    """Values that replace the file's, as given to `--set`."""
    kernel: str = ""
    """Digest of the patch and configuration of the runs' guest kernel; empty if there is none, or it is unknown."""
    trajectories: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """Digests of each run's tables, for a virtual experiment without a matrix."""
    software: str = ""
    """The kernel source, compiler and packages that gave these trajectories."""
    other_targets: Mapping[float, SweepSummary] = field(default_factory=dict)
    """The same runs, summarised for further targets."""

    @property
    def arguments(self) -> list[str]:
        """Arguments of `testbed run` that reproduce the experiment."""
        arguments = [self.file]
        if self.engine_option:
            arguments += ["--engine", self.engine_option]
        for setting in self.settings:
            arguments += ["--set", setting]
        for selection in self.only:
            arguments += ["--only", selection]
        return arguments

    @property
    def command(self) -> str:
        """Shell command that reproduces the experiment."""
        return shlex.join(["testbed", "run", *self.arguments])


@cache
def _get_adapter() -> TypeAdapter[Publication]:
    return TypeAdapter(Publication)


def publish(
    root: Path,
    file: str,
    results: Path,
    engine: str | None = None,
    only: Sequence[str] = (),
    figure: str = "",
    settings: Sequence[str] = (),
    targets: Sequence[float] = (),
) -> Publication:
    """Summarise a finished experiment, and copy its figure to `figure`. `file` and `figure` are relative to `root`.

    `targets` are further values of the experiment's metric, for which the same runs are summarised.

    Raises:
        UserError: If runs are missing or have different settings.
    """
    sweep = read_experiment(root / file, engine, only, settings=settings, results=results)
    study = summarise_study(Path(file), sweep, results, engine, [])
    revisions: dict[str, int] = {}
    tuned = apply_tuning(sweep, results)
    main_runs = tuned.runs
    runs = [*main_runs, *list_trials(sweep, results)]
    for run in runs:
        provenance = RunDir.for_run(results, run).read_provenance(run)
        for name in list_components(run):
            revision = int(provenance.get(name, 1))
            revisions[name] = min(revision, revisions.get(name, revision))
    if figure:
        write_atomically(root / figure, _read_figure(study.figure, sweep, results))
    trajectories = {}
    software = ""
    if study.engine == "virtual" and not sweep.has_matrix:
        trajectories = hash_trajectories(main_runs, results)
        software = describe_software(RunDir.for_run(results, main_runs[0]))
    return Publication(
        file, study.engine, study.num_runs, study.num_trials, hash_experiment(sweep, root),
        dict(sorted(revisions.items())), study.sweep, engine, tuple(only), figure, _read_selections(sweep, results),
        tuple(settings), _find_kernel_digest(runs, results), trajectories, software,
        {target: _summarise_target(tuned, results, target) for target in targets},
    )  # fmt: skip


def _summarise_target(sweep: Sweep, results: Path, target: float) -> SweepSummary:

    configs = []
    for config in sweep.configs:
        records = load_complete_results(config.experiment, results)
        try:
            configs.append((config.values, retarget(records, records.horizon.metric, target)))
        except ValueError as error:
            raise UserError(str(error)) from None
    return summarise_sweep(sweep.name, configs)


def _read_figure(path: Path, sweep: Sweep, results: Path) -> bytes:
    """Return the main figure. A partial one is redrawn without that mark, since its page gives the command."""
    from testbed.analysis.figures.comparison import save_figure

    if not read_partial_note(path.parent):
        return path.read_bytes()
    comparison = load_comparison(apply_tuning(sweep, results), results)
    assert comparison is not None
    with TemporaryDirectory() as directory:
        image, _ = save_figure(comparison.plot(), Path(directory), path.stem)
        return image.read_bytes()


def _find_kernel_digest(runs: Sequence[RunSpec], results: Path) -> str:
    """Return the digest that the kernels of all virtual runs were built with, or "" if they differ or are gone."""
    digests = set()
    for run in runs:
        if kernel := read_json(RunDir.for_run(results, run).path / "env.json").get("kernel"):
            build = read_metadata(Path(kernel["path"]))
            if build.get("sha256") != kernel["sha256"]:
                return ""
            digests.add(build.get("guest", ""))
    return digests.pop() if len(digests) == 1 else ""


def _read_selections(sweep: Sweep, results: Path) -> dict[str, dict[str, Selection]]:
    selections: dict[str, dict[str, Selection]] = {}
    if sweep.first.searches:
        with (results / sweep.name / TRIALS_FILE).open(newline="") as stream:
            for row in csv.DictReader(stream):
                if row["selected"] == "True":
                    time, score = (float(row[key]) if row[key] else None for key in ("time", "score"))
                    selection = Selection(json.loads(row["settings"]), time, score)
                    selections.setdefault(row["experiment"], {})[row["algorithm"]] = selection
    return selections


def hash_experiment(sweep: Sweep, root: Path) -> str:
    """Hash what an experiment runs. A changed default counts, whereas a default that the file spells out does not."""
    configs = [(dict(config.values), _describe_experiment(config.experiment)) for config in sweep.configs]
    text = json.dumps(serialise(configs), sort_keys=True, ensure_ascii=False)
    relative = text.replace(str(root.resolve()), "")
    return hashlib.sha256(relative.encode()).hexdigest()[:16]


def _describe_experiment(experiment: Experiment) -> dict[str, Any]:
    """Return the runs and the trials of a configuration, and the settings that only its summary uses."""
    runs = []
    for run in _expand_first_seed(experiment):
        algorithm = replace(run.algorithm, stored_traits=None)  # they are part of the code
        runs.append(mask_hidden_values(replace(run, algorithm=algorithm)))
    description = {
        "runs": runs,
        "seeds": [experiment.get_seeds(entry) for entry in experiment.algorithms],
        "stopping rule": experiment.stopping_rule,
        "names": [entry.display_name for entry in experiment.algorithms],
        "costs": (experiment.pricing, experiment.power),
    }
    if tune := experiment.tune:
        description["tune"] = (tune.seeds, tune.engine, tune.validation, tune.finalists, tune.keep, tune.target)
        description["trials"] = [search.points for search in experiment.searches.values()] or tune.lr
        if widening := [label for label, search in experiment.searches.items() if search.may_widen]:
            description["widening"] = widening
    return description


def _expand_first_seed(experiment: Experiment) -> list[RunSpec]:
    return expand(experiment.model_copy(update={"seeds": experiment.seeds[:1]}))


def write_publication(path: Path, publication: Publication) -> None:
    """Write a summary, with one line for each top-level key, configuration and search."""
    text = _get_adapter().dump_json(publication, exclude_defaults=True)
    content = json.loads(text, parse_float=lambda number: float(f"{float(number):.{DIGITS}g}"))
    write_atomically(path, _format_json(content, depth=3) + "\n")


def _format_json(value: Any, depth: int, indent: str = "") -> str:
    """Format the outer `depth` levels of nested containers with one item per line."""
    items = list(value.values()) if isinstance(value, dict) else value if isinstance(value, list) else []
    if not depth or not any(isinstance(item, dict | list) for item in items):
        return json.dumps(value, separators=(",", ":"))
    keys = [f"{json.dumps(key)}: " for key in value] if isinstance(value, dict) else [""] * len(items)
    lines = [
        f"{indent} {key}{_format_json(item, depth - 1, indent + ' ')}" for key, item in zip(keys, items, strict=True)
    ]
    opening, closing = "{}" if isinstance(value, dict) else "[]"
    return "\n".join([opening, ",\n".join(lines), indent + closing])


def read_publication(path: Path) -> Publication:
    """Read a summary.

    Raises:
        UserError: If the file is missing or invalid.
    """
    try:
        publication = _get_adapter().validate_python(json.loads(path.read_text()))
    except (OSError, ValueError) as error:
        raise UserError(f"{path} is not a valid summary; save it again ({error})") from None
    configs = tuple((values, restore_caveats(summary)) for values, summary in publication.sweep.configs)
    return replace(publication, sweep=replace(publication.sweep, configs=configs))


def list_changes(publication: Publication, root: Path) -> list[str]:
    """Return the changes that make a summary out of date; empty if it is current."""
    try:
        sweep = read_experiment(
            root / publication.file, publication.engine_option, publication.only, settings=publication.settings
        )
    except UserError:
        return [f"{publication.file} is missing or invalid"]
    same = hash_experiment(sweep, root) == publication.digest
    changes = [] if same else [f"the settings of {publication.file} have changed"]
    if publication.engine == "virtual" and publication.kernel != compute_guest_digest():
        changes.append("the patch or configuration of the guest kernel has changed")
    runs = (run for config in sweep.configs for run in _expand_first_seed(config.experiment))
    stored = dict.fromkeys((name for run in runs for name in list_components(run)), 1) | dict(publication.revisions)
    for name, revision in sorted(stored.items()):
        if revision < get_revision(name):
            changes.append(f"{name} has changed")
    return changes
