"""`testbed.run` and `testbed.load`: what the commands do, as functions."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from testbed.errors import UserError
from testbed.scripting.experiment import Experiment, document_of
from testbed.scripting.results import Results

if TYPE_CHECKING:
    from testbed.runner.events import Listener
    from testbed.spec.sweep import Sweep


def run(
    experiment: Experiment | Mapping[str, Any] | Path | str,
    *,
    engine: str | None = None,
    results: Path | str = "results",
    at_once: int | None = None,
    limit: float = 3600.0,
    keep_going: bool = False,
    again: bool = False,
    cluster: str = "",
    progress: bool | Listener = True,
) -> Results:
    """Run every algorithm and seed of an experiment that is not done yet, and compare them.

    The same as `testbed run`, with the same folder of results.

    Args:
        experiment: An experiment's file, or an `Experiment`, or the content of such a file as a dict with a name.
        engine: "virtual", "sim" or "live" instead of the experiment's own; results then lie in <name>-<engine>.
        results: The folder of all results.
        at_once: Runs in parallel; by default one per core.
        limit: Seconds of this machine that one run may take.
        keep_going: Train even if the network measures outside its tolerance.
        again: Repeat finished runs that other code has made.
        cluster: The address of a Dask scheduler whose workers do the runs.
        progress: Whether to show the progress of runs; or a `testbed.runner.events.Listener` that receives it.

    Raises:
        UserError: The experiment or this machine cannot be used; the message says why, and how to fix it.
        RuntimeError: All runs failed.
    """
    from testbed.record.provenance.invocation import choose_other_results
    from testbed.runner.events import Listener
    from testbed.runner.experiment import Options, run_experiment
    from testbed.scripting.progress import default_listener

    sweep = read(experiment, engine)
    listener = progress if isinstance(progress, Listener) else default_listener() if progress else Listener()
    options = Options(at_once, limit, keep_going, again, cluster)
    if not isinstance(experiment, (str, Path)):
        document = experiment.document() if isinstance(experiment, Experiment) else document_of(experiment)
        settings = f"{engine=}, {limit=}, {keep_going=}, results={choose_other_results(Path(results))!r}"
        options = replace(options, command=f"testbed.run({document.value!r}, {settings})")
    outcome = run_experiment(sweep, Path(results), options, listener)
    if outcome.comparison is None or outcome.failed == len(sweep.runs):
        raise RuntimeError(f"all runs of {sweep.name} failed; the files FAILED in {Path(results) / sweep.name} say why")
    return Results(outcome.comparison)


def load(folder: Path | str) -> Results:
    """The finished runs in an experiment's folder, like results/quickstart, or in that of a matrix.

    Raises:
        UserError: There is no such folder, or it has no finished run.
    """
    from testbed.runner.comparison import compare_folder

    whole = Path(folder).resolve()
    if not whole.is_dir():
        raise UserError(f"there is no folder {whole}; pass that of an experiment, like results/quickstart")
    comparison = compare_folder(whole)
    if comparison is None:
        raise UserError(f"{folder} holds no finished run; pass the folder of an experiment, like results/quickstart")
    return Results(comparison)


def read(experiment: Experiment | Mapping[str, Any] | Path | str, engine: str | None = None) -> Sweep:
    """Return all experiments that a file or an object describes. SpecError lists what is wrong with it."""
    from testbed.runner.loading import read_document, read_experiment
    from testbed.spec.parsing.diagnostics import SpecError

    if isinstance(experiment, (str, Path)):
        return read_experiment(Path(experiment), engine)
    if isinstance(experiment, Experiment):
        document = experiment.document()
    elif not isinstance(experiment, Mapping):
        raise UserError(f"{experiment!r} is not an experiment; pass a file, a dict, or a testbed.Experiment")
    elif "name" not in experiment:
        raise UserError('an experiment from a dict needs a "name", for the folder of its results')
    else:
        document = document_of(experiment)
    try:
        return read_document(document, Path.cwd() / "experiment.yaml", engine)
    except SpecError as error:  # its line numbers refer to no file
        own = (fault if fault.file != document.file else replace(fault, line=None) for fault in error.faults)
        raise SpecError(own) from None
