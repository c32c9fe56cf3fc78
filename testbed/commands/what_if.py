"""`testbed what-if`: find the change that speeds up each algorithm most."""

import hashlib
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import (
    EXPERIMENT,
    Cluster,
    Engine,
    File,
    Jobs,
    Name,
    Only,
    ResultsDir,
    Settings,
    TotalTimeout,
)
from testbed.commands.run import handle_interrupt
from testbed.paths import format_command
from testbed.terminal.console import echo, echo_unwrapped, show_blocks
lazy from testbed.runner.experiment import ExecutionOptions
lazy from testbed.runner.loading import read_experiment
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.tools.what_if.findings import Findings
lazy from testbed.tools.what_if.outputs import write_outputs
lazy from testbed.tools.what_if.profiler import Request, find_gains
lazy from testbed.tools.what_if.terminal import CountingListener, format_findings
lazy from testbed.tools.what_if.text import PASTE_HINT, list_lines_to_paste

_option = partial(typer.Option, rich_help_panel=EXPERIMENT)


def what_if(
    file: File,
    factor: Annotated[float, _option(metavar="X", help="Factor by which each limit is relaxed.")] = 2,
    seeds: Annotated[int | None, _option(metavar="N", help="Number of paired seeds; default: 3 or 4.")] = None,
    confirm: Annotated[
        int | None, _option(metavar="N", help="Changes per algorithm to train to the target; default: automatic.")
    ] = None,
    engine: Annotated[Engine | None, _option(help="Default: sim, if it models all of the file's settings.")] = None,
    only: Only = None,
    settings: Settings = None,
    name: Name = None,
    rerun_stale: Annotated[
        bool, _option("--rerun-stale", help="Repeat runs of another library, kernel or CPU.")
    ] = False,
    keep_going: Annotated[bool, _option("--keep-going", help="Continue after a failed network check.")] = False,
    results: ResultsDir = Path("results"),
    jobs: Jobs = None,
    timeout: TotalTimeout = 3600,
    cluster: Cluster = "",
) -> None:
    """Find the change that speeds up training most.

    Tries free settings first, and then faster links and workers. Short runs rank the changes in samples per second, and
    the best are confirmed in time to target. Finished runs are kept in <experiment>-what-if.
    """
    request = Request(factor, seeds, confirm, engine.value if engine else None)
    options = ExecutionOptions(jobs, timeout, keep_going, rerun_stale, cluster)
    sweep = read_experiment(file, request.engine, only or (), settings=settings or (), name=name, results=results)
    with handle_interrupt():
        findings, num_failed = find_gains(sweep, request, results, options, CountingListener())
        show_blocks(format_findings(findings))
        if lines := list_lines_to_paste(findings):
            echo(f"\n{PASTE_HINT}\n")
            echo_unwrapped("\n".join(lines))
        _print_commands(findings, sweep, file, settings or (), results, request.engine)
        echo("")
        for title, path in write_outputs(sweep, findings, results):
            echo_unwrapped(f"{title}: {path}")
    if num_failed:
        raise typer.Exit(1)


def _print_commands(
    findings: Findings, sweep: Sweep, file: Path, settings: Sequence[str], results: Path, engine: str | None
) -> None:
    """Print a command for each recommended change, which runs the algorithms that it is best for."""
    labels: dict[str, list[str]] = {}
    for algorithm in findings.algorithms:
        if algorithm.best:
            labels.setdefault(algorithm.best.relax, []).append(algorithm.label)
    if labels:
        echo("\nTo run the change with the largest gain, without editing the file:")
    for relax, selected in labels.items():
        words = ["run", str(file)]
        for setting in (*settings, f"relax={relax}"):
            words += ["--set", setting]
        for axis, value in sweep.configs[0].values.items():
            words += ["--only", f"{axis}={value}"]
        digest = hashlib.sha256(repr((settings, relax)).encode()).hexdigest()[:4]  # other changes must not conflict
        words += ["--only", ",".join(selected), "--name", f"{sweep.tuning_dir[:50]}-relaxed-{digest}"]
        if engine:
            words += ["--engine", engine]
        if results != Path("results"):
            words += ["--results", str(results)]
        echo_unwrapped(f"  {format_command(*words)}")
