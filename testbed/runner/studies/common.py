"""Experiments whose runs are all finished, and the pages in Markdown that tell about them."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.atomic_write import write_whole
from testbed.errors import UserError, writing
from testbed.paths import PROJECT
from testbed.runner.finished_runs import code_differences, complete_results, update_targets
from testbed.runner.loading import no_results, run_command
from testbed.runner.planning import missing_runs
from testbed.runner.tuning import tuned
from testbed.runner.tuning_trials import trials_so_far

if TYPE_CHECKING:
    from testbed.analysis.markdown.claims import Studied
    from testbed.analysis.measures.sweep import Swept
    from testbed.spec.sweep import Sweep

MODEL = "sim"
"""The engine that needs no emulation: its ranking is compared with that of others, and its results can stand in."""


def relative_path(path: Path) -> Path:
    """Return the path relative to the current folder or the project, if it is in one of them."""
    for base in (Path.cwd(), PROJECT):
        if path.resolve().is_relative_to(base):
            return path.resolve().relative_to(base)
    return path


def finished(file: Path, sweep: Sweep, results: Path, engine: str | None) -> tuple[Sweep, Path]:
    """Return the experiment of a file with the learning rates that trials have found, and its figure.

    UserError if some runs are not finished, or belong to another file.
    """
    from testbed.record.run_dir import RunFolder

    command, folder = run_command(file, engine, results), results / sweep.name
    if not folder.is_dir():
        raise no_results(sweep, file, engine, results)
    sweep = tuned(sweep, results)
    if left := missing_runs(sweep.runs, results):  # also refuses results of another file
        raise UserError(f"{len(left)} runs of {sweep.name} are not finished; continue with: {command}")
    figure = folder / ("sweep.png" if sweep.swept else "time_to_accuracy.png")
    if not figure.is_file():
        raise UserError(f"{figure} does not exist; redraw it with: {command}")
    if not all(RunFolder.of(results, run).spec.aims_at(run.horizon) for run in sweep.runs):
        raise UserError(f"{figure} is for another target than {file}; redraw it with: {command}")
    return sweep, figure


def studied_in(file: Path, sweep: Sweep, results: Path, engine: str | None, unlike: list[str]) -> Studied:
    """Summarise the runs of an experiment. What was made by other code than the rest is appended to `unlike`.

    UserError if some are not finished, or belong to another experiment file.
    """
    from testbed.analysis.markdown.claims import Studied
    from testbed.record.progress_file import FILE as REPORT
    from testbed.record.progress_file import read_report
    from testbed.record.run_dir import RunFolder

    tried = trials_so_far(sweep, results)
    sweep, figure = finished(file, sweep, results, engine)
    reports = [read_report(RunFolder.of(results, run).path / REPORT) for run in (*sweep.runs, *tried)]
    hours = math.fsum(one.progress.machine_seconds for one in reports if one is not None) / 3600
    again = run_command(file, engine, Path("results"))  # readers of the page have no other folder
    return Studied(
        again.removeprefix("testbed run "), _gathered(sweep, results, unlike), sweep.first.engine, figure,
        len(sweep.runs), len(tried), hours, _digest(sweep), sweep.first.tune,
    )  # fmt: skip


def _gathered(sweep: Sweep, results: Path, unlike: list[str]) -> Swept:
    from testbed.analysis.measures.sweep import summarise_sweep
    from testbed.runner.scale_check import update_scale_errors

    update_scale_errors(sweep, results)
    update_targets(sweep, results)
    found = [(part.values, complete_results(part.experiment, results)) for part in sweep.parts]
    unlike += [f"{sweep.name}: {line}" for line in code_differences([one for _, one in found])]
    return summarise_sweep(sweep.name, found)


def _digest(sweep: Sweep) -> str:
    from testbed.spec.spec_yaml import write_spec_yaml

    return hashlib.sha256("".join(map(write_spec_yaml, sweep.runs)).encode()).hexdigest()[:16]


def write_markdown(page: Path, head: str, parts: Iterable[str], figures: Mapping[str, Path], other_name: str) -> None:
    """Write a page that begins with `head`, and copy figures to where it shows them, relative to its folder.

    UserError if the page's place is taken by something else than an earlier version of it; `other_name` is the remedy.
    """
    copies = {page.parent / shown: drawn for shown, drawn in figures.items()}
    for path in (page, *copies):
        if path.is_dir():
            raise UserError(f"{path} is a folder where a file belongs; free that path")
    if page.exists() and not page.read_bytes().startswith(head.encode()):
        raise UserError(f"{page} exists and was not written by this command; {other_name}")
    with writing():
        for copy, drawn in copies.items():
            write_whole(copy, drawn.read_bytes())
        write_whole(page, "\n".join([head, *parts]))
