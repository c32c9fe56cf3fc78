"""The summarising of an experiment's results for `results/published`."""

import csv
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from docs.generators.changes import hash_configs
from docs.generators.published import Publication, Selection
from docs.generators.trajectories import describe_software, hash_trajectories
from testbed.analysis.comparison import summarise_sweep
from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.measures.retarget import retarget
from testbed.analysis.sweep import SweepSummary
from testbed.engines.virtual.kernel.lookup import read_metadata
from testbed.errors import UserError
from testbed.record.annotations.learning_rates import TRIALS_FILE
from testbed.record.json_file import read_json
from testbed.record.revisions import list_components
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.generated_files import read_partial_note
from testbed.runner.reporting.stored_runs import load_comparison
from testbed.runner.reuse.finished_runs import load_complete_results
from testbed.runner.tuner.tuning import apply_tuning, list_trials
from testbed.spec.loader.sweep import Sweep
from testbed.system.atomic_write import write_atomically
from testbed.tools.studies.common import summarise_study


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
    environments = [read_json(RunDir.for_run(results, run).path / "env.json") for run in runs]
    return Publication(
        file=file,
        engine=study.engine,
        num_runs=study.num_runs,
        num_trials=study.num_trials,
        versions=tuple(sorted({environment["testbed"] for environment in environments})),
        digests=hash_configs(sweep, root),
        revisions=dict(sorted(revisions.items())),
        sweep=study.sweep,
        engine_option=engine,
        only=tuple(only),
        figure=figure,
        selections=_read_selections(sweep, results),
        settings=tuple(settings),
        kernel=_find_kernel_digest(environments),
        trajectories=trajectories,
        software=software,
        other_targets={target: summarise_target(tuned, results, target) for target in targets},
    )


def summarise_target(sweep: Sweep, results: Path, target: float) -> SweepSummary:
    """Summarise the runs of a tuned sweep for another value of its metric."""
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
    if not read_partial_note(path.parent):
        return path.read_bytes()
    comparison = load_comparison(apply_tuning(sweep, results), results)
    assert comparison is not None
    with TemporaryDirectory() as directory:
        image, _ = save_figure(comparison.plot(), Path(directory), path.stem)
        return image.read_bytes()


def _find_kernel_digest(environments: Sequence[Mapping[str, Any]]) -> str:
    """Return the digest that the kernels of all virtual runs were built with, or "" if they differ or are gone."""
    digests = set()
    for environment in environments:
        if kernel := environment.get("kernel"):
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
