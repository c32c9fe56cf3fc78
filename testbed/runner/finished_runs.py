"""The results of exactly the runs that an experiment asks for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError, writing

if TYPE_CHECKING:
    from testbed.record.results import Results
    from testbed.spec.experiment import Experiment
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep


def expected_runs(experiment: Experiment) -> list[tuple[str, int]]:
    """Return label and seed of each run: every algorithm with the first seed, then with the next."""
    return [(choice.label, seed) for seed in experiment.seeds for choice in experiment.algorithms]


def update_targets(sweep: Sweep, results: Path) -> None:
    """Write the file's target into finished runs. It only affects the comparison, so a changed one needs no new runs.

    UserError if that cannot be written.
    """
    from testbed.record.run_dir import RunFolder

    for run in sweep.runs:
        folder = RunFolder.of(results, run)
        # Damaged runs are reported when they are read.
        with writing(), suppress(FileNotFoundError, UnicodeDecodeError):
            if folder.done:
                folder.spec.update_target(run.horizon)


def update_power(sweep: Sweep, results: Path) -> None:
    """Write what the file's devices use beside finished runs, which need not run again for it.

    UserError if that cannot be written.
    """
    from testbed.record.energy import write_power

    for part in sweep.parts:
        folder = results / part.experiment.name
        if folder.is_dir():
            with writing():
                write_power(folder, part.experiment.power)


def with_changes_since(found: Results, runs: Sequence[RunSpec] = ()) -> Results:
    """Add a line to `unlike` for each algorithm of the user's own that has changed since it ran.

    `runs` are those of the experiment's file. Without them the user's files are looked for where they were then.
    """
    from testbed.engines.inputs import collect_user_inputs
    from testbed.record.provenance.collect import own_part, provenance_differences
    from testbed.record.run_dir import RunFolder

    today = {run.algorithm.label: run for run in runs}
    folders = {str(run.algorithm): RunFolder(Path(str(run.path))) for run in found.done.itertuples()}
    rates = {label: found.specs[label, seed].workload.lr for label, seed in found.done[["algorithm", "seed"]].values}
    lines = []
    for label, folder in folders.items():  # all runs with the same label were made alike
        if folder.path.parent.name == label:  # others are called earlier ones already
            run = today.get(label) or next(spec for (name, _), spec in found.specs.items() if name == label)
            current = collect_user_inputs(run) if label in today else own_part(run)
            if changed := provenance_differences(folder.provenance(run), current):
                lines.append(f"{label}: made by an earlier version of {', '.join(changed)}")
            if label in today and (before := rates[label]) != run.workload.lr:
                lines.append(f"{label}: ran with learning rate {before:g}; tuning now selects {run.workload.lr:g}")
    return replace(found, unlike=(*found.unlike, *lines))


def code_differences(found: Sequence[Results]) -> list[str]:
    """Return a line for each difference in the code that made the runs of a sweep, in or between combinations."""
    from testbed.record.provenance.collect import provenance_differences
    from testbed.record.run_dir import RunFolder

    latest = []
    for one in found:
        done = one.done[["algorithm", "seed", "path"]].itertuples(index=False, name=None)
        runs = [(RunFolder(Path(path)), one.specs[label, seed]) for label, seed, path in done]
        if runs:
            latest.append(max(runs, key=lambda run: run[0].ended))
    made = [folder.provenance(spec) for folder, spec in latest]
    newest = made[max(range(len(latest)), key=lambda place: latest[place][0].ended)] if latest else {}
    others = Counter(", ".join(provenance_differences(one, newest)) for one in made)
    del others[""]
    said = [
        f"{count} of {len(found)} combinations were made by other code than the latest: {what}"
        for what, count in others.items()
    ]
    return [*dict.fromkeys(line for one in found for line in one.unlike), *said]


def complete_results(experiment: Experiment, results: Path, tables: Collection[str] | None = None) -> Results:
    """Return the results of all runs of an experiment; if `tables` are named, only these and the metrics.

    UserError if a run is missing, cannot be read or has no evaluated model.
    """
    from testbed.record import load_results
    from testbed.record.tables import TABLES

    runs = expected_runs(experiment)
    found = load_results(
        results, experiment.name, runs, tuple(TABLES) if tables is None else {"metrics", *tables}
    ).only(runs)
    for label, seed in sorted(set(runs) - set(found.runs[["algorithm", "seed"]].itertuples(index=False, name=None))):
        raise UserError(f"{label} seed {seed} was made by other code than the rest; run the experiment again")
    for run in found.lost.itertuples():
        raise UserError(f"{run.path} is {run.state}: {run.reason}; remove that folder and run the experiment again")
    shown = set(found.metrics[["algorithm", "seed"]].itertuples(index=False, name=None))
    for run in found.done.itertuples():
        if (run.algorithm, run.seed) not in shown:
            raise UserError(f"{run.path} has no evaluated model; remove that folder and run the experiment again")
    return found
