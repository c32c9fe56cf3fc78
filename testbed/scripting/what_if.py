"""Implementation of `testbed.what_if`."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

lazy import pandas as pd
lazy from matplotlib.figure import Figure

from testbed.errors import IncompleteError
from testbed.runner.events import Listener
from testbed.scripting.experiment import Experiment, parse_experiment
from testbed.usercode.inputs.loader_policy import call_loaders_once
lazy from testbed.runner.experiment import ExecutionOptions
lazy from testbed.runner.loading import open_results, select_configs
lazy from testbed.scripting.progress import create_listener
lazy from testbed.spec.parsing.yaml_loader import parse_yaml
lazy from testbed.tools.what_if.figure import plot_gains
lazy from testbed.tools.what_if.findings import Findings
lazy from testbed.tools.what_if.outputs import write_outputs
lazy from testbed.tools.what_if.profiler import Request, find_gains
lazy from testbed.tools.what_if.text import PASTE_HINT, describe_gains, list_lines_to_paste, list_remarks


class WhatIf:
    """The changes that `what_if` tried, ranked for each algorithm. It prints as sentences."""

    def __init__(self, findings: Findings) -> None:
        self._findings = findings

    @property
    def table(self) -> pd.DataFrame:
        """One row per algorithm and change, with the columns of `what_if.csv`. Confirmed changes come first."""
        return self._findings.to_frame()

    @property
    def best(self) -> dict[str, Any]:
        """The `relax` value with the largest confirmed gain, except latency, for each label that any change helps."""
        algorithms = self._findings.algorithms
        return {item.label: parse_yaml(item.best.relax, "relax").value for item in algorithms if item.best}

    def plot(self) -> Figure:
        """Plot the speedup of every change.

        Returns:
            A Matplotlib figure with one panel per algorithm.
        """
        return plot_gains(self._findings)

    def __repr__(self) -> str:
        paragraphs = [describe_gains(algorithm) for algorithm in self._findings.algorithms]
        if lines := list_lines_to_paste(self._findings):
            paragraphs += [PASTE_HINT, "\n".join(lines)]
        return "\n\n".join([*paragraphs, "\n".join(list_remarks(self._findings))])


@call_loaders_once()
def what_if(
    experiment: Experiment | Mapping[str, Any] | Path | str,
    *,
    only: Sequence[str] = (),
    factor: float = 2.0,
    seeds: int | None = None,
    confirm: int | None = None,
    engine: str | None = None,
    results: Path | str = "results",
    jobs: int | None = None,
    timeout: float = 3600.0,
    keep_going: bool = False,
    rerun_stale: bool = False,
    cluster: str = "",
    progress: bool | Listener = True,
) -> WhatIf:
    """Try free settings and relaxed limits on an experiment and rank the changes, like `testbed what-if`.

    Args:
        experiment: Path of an experiment file, an `Experiment`, or a dict of sections that includes "name".
        only: Labels of the algorithms to examine, and "AXIS=VALUE" for each axis of a matrix.
        factor: Factor by which each limit is relaxed.
        seeds: Number of paired seeds that confirm a change. Defaults to 4 if the experiment has as many, or else 3.
        confirm: Number of changes per algorithm that run to the target. By default, all promising free changes do,
            and one or two others.
        engine: Defaults to "sim" if that models all settings, and otherwise to the experiment's engine.
        results: Root directory of all results. The runs are kept in `<name>-what-if`.
        jobs: Maximum number of parallel runs. Defaults to one per CPU core.
        timeout: Wall-clock timeout per run, in seconds.
        keep_going: Whether to train even if the measured network is outside its tolerance.
        rerun_stale: Whether to repeat finished runs that used another library, kernel or CPU.
        cluster: Address of a Dask scheduler, or "slurm" within a Slurm job. By default, runs execute locally.
        progress: Whether to display progress, or a `testbed.runner.events.Listener` that receives it.

    Returns:
        The ranked changes.

    Raises:
        UserError: If the experiment or an argument is invalid, or this machine lacks a requirement.
        RuntimeError: If no algorithm finishes its unchanged runs.
    """
    request = Request(factor, seeds, confirm, engine)
    options = ExecutionOptions(jobs, timeout, keep_going, rerun_stale, cluster)
    root = Path(results)
    sweep = open_results(parse_experiment(experiment, engine, root), root)
    sweep = select_configs(sweep, [only] if isinstance(only, str) else only)
    if not isinstance(progress, Listener):
        progress = create_listener() if progress else Listener()
    try:
        findings, _ = find_gains(sweep, request, root, options, progress)
    except IncompleteError as error:
        raise RuntimeError(str(error)) from None
    write_outputs(sweep, findings, root)
    return WhatIf(findings)
