"""`testbed advise`: find the fastest algorithm for a network."""

from __future__ import annotations

import shlex
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import WHAT, AtOnce, Limit, ResultsFolder
from testbed.commands.run import interruptible
from testbed.errors import UserError
from testbed.record.provenance.invocation import choose_other_results
from testbed.spec.catalogue import is_path
from testbed.terminal.console import say, say_whole

_option = partial(typer.Option, rich_help_panel=WHAT)


def advise(
    network: Annotated[
        str,
        typer.Argument(
            metavar="NETWORK", show_default=False,
            help="Network name or file, or an experiment file, whose custom algorithms are included.",
        ),
    ],
    payload: Annotated[str | None, _option(metavar="SIZE", help="Model size; default: 44.7 MB.")] = None,
    step: Annotated[
        str | None, _option("--step-time", "--step", metavar="TIME", help="Time per training step; default: 200 ms.")
    ] = None,
    algorithms: Annotated[
        str, _option("--algorithms", "--among", metavar="NAMES", help="Algorithms to compare, such as ssgd,fedavg.")
    ] = "",
    results: ResultsFolder = Path("results"),
    jobs: AtOnce = None,
    timeout: Limit = 3600,
) -> None:  # fmt: skip
    """Find the algorithm that trains fastest on a network.

    Compares all algorithms in simulation, varies the number of local steps for the best ones, and validates the winner
    on the emulated network. Finished runs are kept.
    """
    from testbed.runner.experiment import Options
    from testbed.runner.studies.advice import advise as find_fastest
    from testbed.runner.studies.advice import experiment_in, name_of, training_on
    from testbed.terminal.listener import RunsInTerminal

    entries = [name.strip() for name in algorithms.split(",") if name.strip()]
    names = [str(Path(name).resolve()) if is_path(name) else name for name in entries]
    if algorithms and not names:
        raise UserError("--algorithms is empty; expected a list such as ssgd,fedavg")
    file, folder = Path(network), Path.cwd()
    sections = experiment_in(file)
    if sections is None:
        sections = training_on(network, payload or "44.7 MB", step or "200 ms")
    elif payload or step:
        raise UserError(f"{network} already defines the workload; omit --payload and --step-time")
    else:
        folder = file.resolve().parent
    values = {"--payload": payload, "--step-time": step, "--algorithms": algorithms, "--timeout": f"{timeout:g}"}
    flags = [f"{option}={value}" for option, value in values.items() if value]
    command = shlex.join(["testbed", "advise", network, *flags, "--results", choose_other_results(results)])
    options, name = Options(jobs, timeout, command=command), name_of(network, payload or "", step or "")
    with interruptible():
        advice = find_fastest(sections, name, folder, results, options, RunsInTerminal(), names)
    say(f"Fastest of {advice.raced} algorithms: {advice.label}.")
    say(f"On the emulated network, {advice.proof.answer}")
    if reason := advice.proof.reason if advice.sure else "Three seeds show no significant difference between them.":
        say(reason)
    for caveat in advice.proof.swept.caveats:
        say(f"{caveat}.")
    say_whole(f"In an experiment: algorithms: [{advice.as_written}]")
    say_whole(str(advice.proof.folder))
