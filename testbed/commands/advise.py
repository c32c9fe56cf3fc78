"""`testbed advise`: which algorithm trains fastest on a network."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import WHAT, AtOnce, Limit, ResultsFolder
from testbed.commands.run import interruptible
from testbed.errors import UserError
from testbed.record.provenance.invocation import choose_other_results
from testbed.spec.catalogue import is_path
from testbed.terminal.console import say, say_whole


def advise(
    what: Annotated[
        str,
        typer.Argument(
            metavar="NETWORK", show_default=False,
            help="A network's name or file; or an experiment file, of whose algorithms only your own count.",
        ),
    ],
    payload: Annotated[
        str | None,
        typer.Option(rich_help_panel=WHAT, help="Size of your model; default: 44.7 MB.", metavar="SIZE"),
    ] = None,
    step: Annotated[
        str | None,
        typer.Option(rich_help_panel=WHAT, help="How long a step takes; default: 200 ms.", metavar="TIME"),
    ] = None,
    among: Annotated[
        str, typer.Option(rich_help_panel=WHAT, help="Only these algorithms: ssgd,fedavg.", metavar="NAMES")
    ] = "",
    results: ResultsFolder = Path("results"),
    at_once: AtOnce = None,
    limit: Limit = 3600,
) -> None:  # fmt: skip
    """Find the algorithm that trains fastest on a network.

    All algorithms race on the simulated network, the best of them with several numbers of local steps. The winner has
    to prove itself on the emulated one. Finished runs are kept.
    """
    from testbed.runner.experiment import Options
    from testbed.runner.studies.advice import advise as find
    from testbed.runner.studies.advice import experiment_in, name_of, training_on
    from testbed.terminal.listener import RunsInTerminal

    named = [name.strip() for name in among.split(",") if name.strip()]
    names = [str(Path(name).resolve()) if is_path(name) else name for name in named]
    if among and not names:
        raise UserError("--among names no algorithm; write it like ssgd,fedavg")
    file, folder = Path(what), Path.cwd()
    sections = experiment_in(file)
    if sections is None:
        sections = training_on(what, payload or "44.7 MB", step or "200 ms")
    elif payload or step:
        raise UserError(f"{what} says itself what is trained; leave out --payload and --step")
    else:
        folder = file.resolve().parent
    given = {"--payload": payload, "--step": step, "--among": among, "--limit": f"{limit:g}"}
    words = [f"{option}={value}" for option, value in given.items() if value]
    command = shlex.join(["testbed", "advise", what, *words, "--results", choose_other_results(results)])
    options = Options(at_once, limit, command=command)
    with interruptible():
        advice = find(
            sections, name_of(what, payload or "", step or ""), folder, results, options,
            RunsInTerminal(), names,
        )  # fmt: skip
    say(f"Fastest of {advice.raced} algorithms: {advice.label}.")
    say(f"On the emulated network, {advice.proof.answer}")
    if reason := advice.proof.reason if advice.sure else "Three seeds show no significant difference between them.":
        say(reason)
    for caveat in advice.proof.swept.caveats:
        say(f"{caveat}.")
    say_whole(f"In an experiment: algorithms: [{advice.as_written}]")
    say_whole(str(advice.proof.folder))
