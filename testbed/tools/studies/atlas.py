"""The atlas: algorithm rankings across a suite of networks and workloads (`testbed atlas`)."""

import logging
from collections.abc import Sequence
from pathlib import Path

from testbed.errors import UserError, convert_write_errors
from testbed.node.algorithm_loader import list_algorithm_names
from testbed.paths import EXPERIMENTS, format_command, strip_installation
from testbed.runner.experiment import ExecutionOptions, run_experiment
from testbed.runner.loading import (
    find_builtin_experiment,
    format_run_command,
    open_results,
    read_document,
    read_experiment,
    select_configs,
)
from testbed.runner.reporting.stored_runs import compare
from testbed.spec.catalogue import is_path
from testbed.spec.loader.experiment_name import derive_name
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.encoding import read_text
from testbed.spec.parsing.yaml_loader import Document, read_yaml
from testbed.tools.studies.common import require_finished, shorten_path, write_markdown
from testbed.tools.studies.subsets import build_subset
lazy from testbed.runner.events import Listener
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.tools.studies.leaderboard import RankEntry, compute_ranks, read_reference_times
lazy from testbed.tools.studies.pages.atlas import TITLE, render_atlas
lazy from testbed.tools.studies.profile_figure import plot_performance_profile

log = logging.getLogger(__name__)
PUBLISHED_NETWORKS = ("LAN with stragglers", "slow WAN", "moving slow link")
PUBLISHED = ("task=digits", *(f"network={name}" for name in PUBLISHED_NETWORKS))
"""Configurations of the built-in atlas whose stored results are kept up to date."""


def add_to_atlas(
    algorithm: str, file: Path, results: Path, options: ExecutionOptions, listener: Listener, only: Sequence[str] = ()
) -> list[RankEntry]:
    """Run an algorithm in every configuration of a suite and return its rank in each.

    `algorithm` is a built-in name or a path, with or without ".py". The baseline is the CSV file next to the suite, a
    copy of the suite's `sweep.csv`.

    Raises:
        UserError: If the algorithm or the baseline is invalid, or no run finishes.
    """
    file = find_builtin_experiment(file) or file
    suite, table = _read_suite(file, None, only), file.with_suffix(".csv")
    if not table.is_file():
        raise UserError(f"{table} does not exist; run {file} and copy its sweep.csv to that path")
    try:
        baseline = read_reference_times(table, [config.values for config in suite.configs])
    except ValueError as error:
        raise UserError(f"{table} {error}; run {file} and copy its sweep.csv to that path") from None
    if algorithm not in list_algorithm_names() and Path(f"{algorithm}.py").is_file():
        algorithm = f"{algorithm}.py"
    name = f"{derive_name(file)}-{derive_name(Path(algorithm))}"
    entry = str(Path(algorithm).resolve()) if is_path(algorithm) else algorithm  # relative to the CWD, not the suite
    sections = {key: section for key, section in read_yaml(file).value.items() if key != "programs"}
    if tune := sections.get("tune"):
        sections["tune"] = {**tune, "keep": []}
    sections |= {"name": name, "algorithms": [entry]}
    try:
        sweep = build_subset(sections, lambda content: read_document(Document(name, dict(content)), file))
    except SpecError as error:  # the other sections are already validated
        raise UserError("\n".join(f"--add: {item.message}" for item in error.diagnostics)) from None
    if _is_builtin(file):
        _warn_about_old_baselines(suite)
    comparison = run_experiment(select_configs(sweep, suite.only), results, options, listener).comparison
    if comparison is None:
        raise UserError(f"no run of {algorithm} finished; see {results / name}")
    return compute_ranks(comparison.sweep, baseline)


def _is_builtin(file: Path) -> bool:
    return (find_builtin_experiment(file) or file).resolve() == (EXPERIMENTS / "atlas.yaml").resolve()


def _warn_about_old_baselines(suite: Sweep) -> None:
    networks = {config.values["network"] for config in suite.configs}
    if old := sorted(networks.difference(PUBLISHED_NETWORKS)):
        log.warning(
            "the stored times on %s come from an earlier version, so those ranks are approximate; "
            "omit --only network=... to use the networks with current times",
            ", ".join(old),
        )


def _read_suite(file: Path, engine: str | None, only: Sequence[str]) -> Sweep:
    """Read an experiment file, which must have a matrix. The built-in atlas defaults to `PUBLISHED`."""
    if _is_builtin(file):
        axes = {selection.partition("=")[0].strip() for selection in only}
        only = [*only, *(selection for selection in PUBLISHED if selection.partition("=")[0] not in axes)]
    sweep = read_experiment(file, engine, only)
    if not sweep.has_matrix:
        raise UserError(f"{file} has no matrix; compare its algorithms with: {format_command('run', str(file))}")
    if not all(config.experiment.horizon.has_target for config in sweep.configs):
        raise UserError(f"{file}: atlas ranks times to a target, but there is none; add horizon.target")
    return sweep


def write_atlas(file: Path, results: Path, page: Path, engine: str | None = None, only: Sequence[str] = ()) -> None:
    """Write a Markdown page with the fastest algorithm in each configuration of a suite.

    Raises:
        UserError: If runs are missing.
    """
    from testbed.analysis.figures.comparison import save_figure

    suite, display_path = open_results(_read_suite(file, engine, only), results), shorten_path(file)
    sweep, figure_file = require_finished(display_path, suite, results, engine)
    comparison = compare(sweep, results)
    assert comparison is not None
    figure, profile = f"{page.stem}/winners.png", f"{page.stem}/profile.png"
    with convert_write_errors():
        profile_file, _ = save_figure(plot_performance_profile(comparison.sweep), figure_file.parent, "profile")
    command = format_run_command(display_path, engine, Path("results"), suite.only)  # always the default directory
    command = strip_installation(command)  # the page is read on other machines
    limits = file.with_suffix(".limits.md")
    limitations = read_text(limits) if limits.is_file() else ""
    sections = render_atlas(comparison.sweep, suite, figure, command, limitations, profile)
    write_markdown(page, TITLE, sections, {figure: figure_file, profile: profile_file}, "choose another --output")
