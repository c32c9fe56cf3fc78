"""`testbed data`: lists data sets, and gets those that are not installed."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.errors import UserError

if TYPE_CHECKING:
    from testbed.workload.datasets.base import Source

data_sets = typer.Typer(no_args_is_help=True, help="List data sets, and get those that are not installed.")


@data_sets.command("list")
def list_data_sets() -> None:
    """List the data sets that an experiment can name."""
    from testbed.workload.datasets.registry import DATASETS

    print(f"{'name':<18}{'kind':<9}{'size':<13}{'classes':>7}{'samples':>10}{'groups':>9}")
    for name, source in DATASETS.items():
        classes, groups = (f"{count:,}" if count else "" for count in (source.classes, source.groups))
        line = f"{name:<18}{source.kind:<9}{_size(source):<13}{classes:>7}{source.samples:>10,}{groups:>9}"
        print(f"{line.rstrip()}\n  {source.about}")
    for source in DATASETS.values():
        if missing := source.missing():
            print(f"\n{missing}")


@data_sets.command("get")
def get_data_sets(
    names: Annotated[
        list[str],
        typer.Argument(help="Data sets, or functions of your own (./mine.py:load) to call again.", show_default=False),
    ],
    place: Annotated[
        Path | None, typer.Option("--from", help="The archive or the folder that holds it.", show_default=False)
    ] = None,
) -> None:
    """Download data sets, or import one from a file, for all experiments."""
    if place is not None and len(names) > 1:
        raise UserError("--from is for one data set; name only that one")
    faults = []
    for name in names:
        try:
            print(_get(name, place))
        except UserError as fault:  # the others may still work
            faults.append(str(fault))
    if faults:
        raise UserError("\n".join(faults))


def _get(name: str, place: Path | None) -> str:
    """Install a data set from `place`, or from where it is published; return the line to print."""
    from testbed.spec.user_code import is_user_code, resolved, unknown_name
    from testbed.workload.datasets.base import DataMissing
    from testbed.workload.datasets.registry import DATASETS, ORIGINS, get, load, source

    if is_user_code(name):
        if place is not None:
            raise UserError(f"{name} is a function, which finds its files itself; omit --from")
        name = resolved(name, Path.cwd())
        get(name)
        return f"{name}: {describe(source(name))}"
    if name not in DATASETS:
        raise UserError(unknown_name(name, "a data set", DATASETS))
    if name not in ORIGINS:
        if place is not None:
            raise UserError(f"{name} is not read from files; omit --from")
        load(name)
        return f"{name} is there already"
    if place is None:
        try:
            load(name)
        except DataMissing:
            pass  # missing or damaged
        else:
            return f"{name} is there already"
    get(name, place)
    return f"{name}: {describe(DATASETS[name])}"


def describe(source: Source) -> str:
    """For example "60,000 samples for training, images of 1 x 28 x 28 in 10 classes"."""
    words = f"{source.samples:,} samples for training, {source.kind} of {_size(source)}"
    words += f" in {source.classes} classes" if source.classes else ""
    return words + (f", from {source.groups:,} groups" if source.groups else "")


def _size(source: Source) -> str:
    return " x ".join(map(str, source.shape))
