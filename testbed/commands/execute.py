"""`testbed exec`: a program of the user's own on the hosts of an experiment's network."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import File
from testbed.errors import UserError

if TYPE_CHECKING:
    from testbed.spec.run import AlgorithmChoice


def execute(
    file: File,
    command: Annotated[
        list[str] | None,
        typer.Argument(help="A program and its arguments, after --; default: the file's programs.", show_default=False),
    ] = None,
    on: Annotated[str, typer.Option(help="The hosts to run it on, like w1,w3; default: every worker.")] = "",
    only: Annotated[str, typer.Option(help="The name of the file's programs to run, if it compares several.")] = "",
    time: Annotated[str, typer.Option(help="Virtual time after which it is ended.")] = "1 h",
    limit: Annotated[float, typer.Option(min=1, help="Seconds of this machine's time after which it is ended.")] = 3600,
    step: Annotated[
        str,
        typer.Option(help="What PyTorch's training steps take on a worker of speed 1; default: the file's compute."),
    ] = "",
    env: Annotated[list[str] | None, typer.Option(help="A variable to pass on: NAME, or NAME=VALUE.")] = None,
) -> None:
    """Run programs of your own on an experiment's network.

    One process starts on each worker, on a virtual clock. It finds the others by their names (w1, w2, server), and in
    the variables that torchrun, PyTorch and MPI read. {rank}, {world}, {host}, {first} and {server} are replaced in
    the command.
    """
    from testbed.engines.preflight import require_kernel
    from testbed.engines.programs.prepare import prepare
    from testbed.engines.programs.supervisor import run_programs
    from testbed.engines.virtual.capacity import require_memory
    from testbed.runner.programs import read_programs
    from testbed.spec.run import OwnProgram
    from testbed.terminal.image_progress import unpack_image
    from testbed.terminal.program_output import ending, printer

    run, named = read_programs(file)
    run = replace(run, horizon=replace(run.horizon, time=_seconds(time, "--time")))
    if not run.horizon.time:
        raise typer.BadParameter("no program can end in no time; write it like 10min", param_hint="'--time'")
    if step:
        run = replace(run, compute=replace(run.compute, step=_seconds(step, "--step"), measured=False))
    if run.container is not None:
        unpack_image(run.container.image)
    if command:
        hosts = tuple(name.strip() for name in on.split(",")) if on else ()
        chosen = replace(run.algorithm, programs=(OwnProgram(shlex.join(command), hosts),))
        programs = prepare(chosen.programs, run, folder := os.getcwd(), env or ())
    else:
        chosen = _chosen(named, only, on, file)
        programs = prepare(chosen.programs, run, folder := chosen.folder, env or (), str(file))
    names = [process.name for program in programs for process in program.processes]
    run = replace(run, algorithm=chosen, engine="virtual")
    require_memory([run])
    outcome = run_programs(require_kernel([run]), run, programs, folder, limit=limit, show=printer(names))
    print(ending(outcome), file=sys.stderr)
    raise typer.Exit(int(bool(outcome.running or outcome.fault or any(outcome.codes.values()))))


def _chosen(named: Sequence[AlgorithmChoice], only: str, on: str, file: Path) -> AlgorithmChoice:
    """Return the programs of the file that are to run; UserError if it has none, or several to choose from."""
    if on or not named:
        fault = "--on goes with a command" if on else f"{file} has no programs"
        raise UserError(f"{fault}; write one after --, like: testbed exec {file} -- python train.py")
    labels = [choice.label for choice in named]
    if only and only not in labels:
        raise UserError(f"--only {only}: {file} has {', '.join(labels)}")
    if not only and len(named) > 1:
        both = f"compare them with: testbed run {file}, or choose one: --only {labels[0]}"
        raise UserError(f"{file} has programs to be compared, {', '.join(labels)}; {both}")
    return named[labels.index(only) if only else 0]


def _seconds(text: str, option: str) -> float:
    from testbed.spec.parsing.units import DURATION, parse

    try:
        return parse(text, DURATION)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=f"'{option}'") from None
