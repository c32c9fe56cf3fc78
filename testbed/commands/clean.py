"""`testbed clean`: removes what killed commands have left behind on this machine, or superseded runs."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import can_be
from testbed.errors import UserError

if TYPE_CHECKING:
    from testbed.engines.host.cleanup import Leftover


def clean(
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only list what would be removed.")] = False,
    superseded: Annotated[
        bool, typer.Option("--superseded", help="Instead, delete runs that were replaced, and failed reruns.")
    ] = False,
    results: Annotated[
        Path | None,
        typer.Option(callback=lambda path: path and can_be(path), help="Where --superseded looks; default: results."),
    ] = None,
) -> None:
    """Remove what killed runs have left behind.

    That is processes, containers and temporary files. Runs under way are not touched. Every new run does the same
    before it starts. What was run with sudo is cleaned with sudo. The exit code is 1 if something could not be removed.
    """
    if results is not None and not superseded:
        raise UserError("--results applies only to superseded runs; add --superseded")
    results = results or Path("results")
    found, failed = 0, 0
    for leftover in _find_superseded(results) if superseded else _leftovers():
        found += 1
        if dry_run:
            print(f"would remove {leftover.what}")
        else:
            failed += not _remove(leftover)
    if not found:
        print(f"no superseded runs in {results}" if superseded else "nothing was left behind")
    if failed:
        raise typer.Exit(1)


def _leftovers() -> Iterator[Leftover]:
    from testbed.engines.host.cleanup import leftovers
    from testbed.engines.live.cleanup import NoDocker, left_containers

    try:
        yield from left_containers()
    except NoDocker as reason:
        typer.echo(f"containers were not checked: {reason}", err=True)
    yield from leftovers()


def _find_superseded(results: Path) -> Iterator[Leftover]:
    """Yield superseded runs and unfinished reruns, each while its experiment is locked."""
    from testbed.engines.host.cleanup import Leftover
    from testbed.record.run_dir import InUse, RunFolder, experiment_lock, run_folders
    from testbed.record.superseded import find_superseded, is_rerun

    if not results.is_dir():
        raise UserError(f"there is no folder {results}; name the results folder with --results")
    for path in [*find_superseded(results), *filter(is_rerun, run_folders(results, reruns=True))]:
        with ExitStack() as locks:
            try:
                if experiment := next((up for up in path.resolve().parents if (up / ".lock").is_file()), None):
                    locks.enter_context(experiment_lock(experiment))
            except InUse:
                typer.echo(f"skipped {path}: its experiment is running", err=True)
                continue
            if path.exists() and not (is_rerun(path) and RunFolder(path).done):
                yield Leftover(str(path), partial(shutil.rmtree, path), f"rm -r {shlex.quote(str(path))}")


def _remove(leftover: Leftover) -> bool:
    """Remove one and print the outcome; return whether it worked."""
    try:
        leftover.remove()
    except OSError as error:
        print(f"{leftover.what} cannot be removed: {error.strerror or error}\n  -> {leftover.command}")
        return False
    print(f"removed {leftover.what}")
    return True
