"""`testbed report`: compare finished runs."""

import logging
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import (
    Engine,
    EngineOption,
    Name,
    ResultsDir,
    Settings,
    Verbose,
    check_path,
    reject_engine_option,
)
from testbed.errors import UserError
from testbed.scripting.sections import TOOL_SECTIONS
from testbed.terminal.console import echo_unwrapped
from testbed.usercode.inputs.loader_policy import NotCachedError, use_cached_data
lazy from testbed.analysis.speed_tables import describe_missing_baseline, describe_unusable_baseline
lazy from testbed.runner.experiment import read_with_results, report_comparison
lazy from testbed.runner.loading import (
    build_no_results_error,
    contains_runs,
    find_builtin_experiment,
    find_only_engine,
    format_rerun_command,
    read_experiment,
)
lazy from testbed.runner.replacement import UpgradeError
lazy from testbed.runner.reporting.comparison import DirectoryComparison, with_baseline
lazy from testbed.runner.reporting.generated_files import warn_about_outdated_reports
lazy from testbed.runner.reporting.report_cache import reuse_outputs
lazy from testbed.runner.reporting.stored_runs import compare, compare_directory
lazy from testbed.spec.engines import ENGINES
lazy from testbed.spec.loader.experiment_name import read_name
lazy from testbed.terminal.listener import TerminalListener

log = logging.getLogger(__name__)
MAIN_PAPER_FILES = {
    "over_time.pdf": "Learning curves",
    "time_to_target.pdf": "Time to target",
    "final_scores.pdf": "Final scores",
    "speedups.pdf": "Speedups",
    "sweep.pdf": "Sweep",
    "comparison.tex": "Table",
    "figures.tex": "All figures, with captions",
}
_option = partial(typer.Option, rich_help_panel="Report options")


@use_cached_data(forbid_calls=True)
def report(
    file: Annotated[Path, typer.Argument(callback=check_path, help="An experiment file or its results directory.")],
    results: ResultsDir = Path("results"),
    engine: EngineOption = None,
    target: Annotated[
        str | None,
        _option(metavar="TARGET", help='Override the target (75%, 0.75, "loss 0.5"); writes to a subdirectory.'),
    ] = None,
    paper: Annotated[bool, _option("--paper", help="Also write publication tables and figures.")] = False,
    baseline: Annotated[
        str | None, _option(metavar="ALGORITHM", help="Algorithm that speedups refer to; default: the slowest.")
    ] = None,
    settings: Settings = None,
    name: Name = None,
    verbose: Verbose = False,
    main_only: Annotated[
        bool, _option("--main-only", help="Like --paper, but write only results.tex and its figures.")
    ] = False,
) -> None:
    """Compare the finished runs of an experiment.

    For runs that were started with --set and --name, --name is enough.
    """
    if target is not None and not target.strip():
        raise UserError("--target is empty; pass a value such as 80%, or omit it to use the experiment's target")
    if file.is_dir():
        reject_engine_option(file, engine)
        if settings or name is not None:
            raise UserError(f"--set and --name require an experiment file, but {file} is a results directory")
        comparison = _compare_directory(file)
    elif not file.suffix and not file.exists() and not find_builtin_experiment(file):
        raise UserError(f"no results in {file}; run the experiment first, or pass its file")
    else:
        comparison = _compare_file(file, results, engine, settings or (), name)
    if baseline is not None:
        comparison = with_baseline(comparison, baseline)
    comparison = report_comparison(comparison, TerminalListener(verbose=verbose), target or "", TOOL_SECTIONS)
    if baseline is not None and (problem := describe_unusable_baseline(comparison.sweep)):
        log.warning("--baseline has no effect, because %s", problem)
    elif baseline is not None and (gap := describe_missing_baseline(comparison.sweep)):
        log.warning("--baseline: %s", gap)
    if paper or main_only:
        _write_paper(comparison, main_only)
    warn_about_outdated_reports(comparison.path)


def _write_paper(comparison: DirectoryComparison, main_only: bool) -> None:
    with reuse_outputs(comparison) as outputs:
        out_dir, count = replace(comparison, outputs=outputs).write_paper(main_only=main_only)
    echo_unwrapped(f"LaTeX with the main figures, the table and the setup: {out_dir / 'results.tex'}")
    for file_name, title in MAIN_PAPER_FILES.items():
        if not main_only and (out_dir / file_name).is_file():
            echo_unwrapped(f"{title}: {out_dir / file_name}")
    if not main_only:
        if comparison.sweep.has_times_taken and (out_dir / "epochs.pdf").is_file():
            echo_unwrapped(f"Time per epoch: {out_dir / 'epochs.pdf'}")
        for path in sorted(out_dir.glob("over_time-*.pdf")):
            echo_unwrapped(f"Further metric: {path}")
    echo_unwrapped(f"{out_dir}: {count} files")


def _compare_file(
    file: Path, results: Path, engine: Engine | None, settings: Sequence[str], name: str | None
) -> DirectoryComparison:
    try:
        if name is not None and not settings:  # the runs may have any settings
            return _compare_directory(_find_named_results(file, results, engine, name))
        return _compare_experiment(file, results, engine, settings, name)
    except NotCachedError:  # the file cannot be validated without its data, but the runs can be read
        return _compare_directory(_guess_results(file, results, engine, name))


def _guess_results(file: Path, results: Path, engine: Engine | None, name: str | None) -> Path:
    """Return the directory of an experiment's runs, without validating its file."""
    name = name or read_name(file)
    names = [f"{name}-{engine}", name] if engine else [name, *(f"{name}-{other}" for other in ENGINES)]
    root = next(filter(contains_runs, (results / name for name in names)), None)
    if root is None:
        raise UserError(f"{results / names[0]} does not contain any runs; run the experiment first")
    return root


def _find_named_results(file: Path, results: Path, engine: Engine | None, name: str) -> Path:
    sweep = read_experiment(file, engine, name=name, results=results)
    other = None if engine else find_only_engine(sweep, results)
    root = results / (f"{sweep.name}-{other}" if other else sweep.name)
    if not contains_runs(root):
        raise build_no_results_error(sweep, file, engine, results)
    return root


def _compare_experiment(
    file: Path, results: Path, engine: Engine | None, settings: Sequence[str], name: str | None
) -> DirectoryComparison:
    try:
        sweep = read_with_results(file, engine, results, settings, name)
    except UpgradeError as error:
        log.warning("showing the stored runs, although %s", error.cause)
        return _compare_directory(error.root)
    if (comparison := compare(sweep, results)) is None:
        command = format_rerun_command(sweep, results)
        raise UserError(f"{results / sweep.name} contains no finished runs; run the experiment again: {command}")
    return comparison


def _compare_directory(source: Path) -> DirectoryComparison:
    root = source.resolve()  # "." has no name
    if not any(root.glob("*/seed=*")) and not any(root.glob("*=*/*/seed=*")):
        subdir = next((path.parents[1] for path in sorted(root.glob("*/*/seed=*"))), None)
        if subdir is None:
            raise UserError(f"{source} contains no runs; pass the results directory of an experiment")
        raise UserError(f"{source} contains several experiments; pass one, such as {source / subdir.name}, or its file")
    if (comparison := compare_directory(root)) is None:
        raise UserError(f"{source} contains no readable finished runs; run the experiment again")
    return comparison
