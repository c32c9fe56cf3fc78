"""`testbed clean`: remove orphaned resources or superseded runs."""

import shlex
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import check_path
from testbed.errors import UserError
lazy from testbed.engines.cleanup import Orphan, find_orphans
lazy from testbed.engines.live.cleanup import DockerUnavailableError, find_orphaned_containers
lazy from testbed.record.run_dir import DirectoryLockedError, RunDir, find_run_dirs, lock_experiment
lazy from testbed.record.superseded import find_superseded, is_rerun
lazy from testbed.system.locks import supports_locks


def clean(
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only list what would be removed.")] = False,
    superseded: Annotated[
        bool, typer.Option("--superseded", help="Remove superseded runs and failed reruns instead.")
    ] = False,
    results: Annotated[
        Path | None,
        typer.Option(callback=lambda path: path and check_path(path), help="Results directory; default: results."),
    ] = None,
) -> None:
    """Remove orphaned processes, containers and temporary files.

    Active runs are not affected, and every new run performs the same cleanup. Use sudo to clean up after runs started
    with sudo. --results applies only to --superseded. Exits with 1 if anything could not be removed.
    """
    if results is not None and not superseded:
        raise UserError("--results applies only to superseded runs; add --superseded")
    results = results or Path("results")
    num_found, num_failed = 0, 0
    for orphan in _find_superseded(results) if superseded else _find_orphans():
        num_found += 1
        if dry_run:
            print(f"would remove {orphan.description}")
        else:
            num_failed += not _remove(orphan)
    if not num_found:
        print(f"no superseded runs in {results}" if superseded else "nothing to clean up")
    if num_failed:
        raise typer.Exit(1)


def _find_orphans() -> Iterator[Orphan]:
    try:
        yield from find_orphaned_containers()
    except DockerUnavailableError as error:
        typer.echo(f"containers were not checked: {error}", err=True)
    yield from find_orphans()


def _find_superseded(results: Path) -> Iterator[Orphan]:
    """Yield superseded runs and unfinished reruns while holding the corresponding experiment lock."""
    if not results.is_dir():
        raise UserError(f"{results}: no such directory; specify the results directory with --results")
    for path in [*find_superseded(results), *filter(is_rerun, find_run_dirs(results, reruns=True))]:
        if is_rerun(path) and not supports_locks(path.parent):
            typer.echo(f"skipped {path}: it may be running, and its file system does not support locks", err=True)
            continue
        with ExitStack() as locks:
            try:
                if experiment := next((root for root in path.resolve().parents if (root / ".lock").is_file()), None):
                    locks.enter_context(lock_experiment(experiment))
            except DirectoryLockedError:
                typer.echo(f"skipped {path}: its experiment is running", err=True)
                continue
            if path.exists() and not (is_rerun(path) and RunDir(path).done):
                yield Orphan(str(path), partial(shutil.rmtree, path), f"rm -r {shlex.quote(str(path))}")


def _remove(orphan: Orphan) -> bool:
    """Remove a resource, print the outcome, and return whether it succeeded."""
    try:
        orphan.remove()
    except OSError as error:
        print(f"{orphan.description} cannot be removed: {error.strerror or error}\n  -> {orphan.command}")
        return False
    print(f"removed {orphan.description}")
    return True
