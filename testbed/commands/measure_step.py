"""`testbed measure-step` and `testbed profiles`: how long a mini-batch takes, here and elsewhere."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.errors import UserError
from testbed.terminal.console import say_whole


def measure_step(
    model: Annotated[str, typer.Argument(help="A model, like mlp.", show_default=False)],
    data: Annotated[str, typer.Option(help="A data set.")] = "fashion-mnist",
    batch: Annotated[int, typer.Option(min=1, max=65_536, help="Samples in a mini-batch.")] = 32,
    write: Annotated[
        Path | None, typer.Option(help="Measure other sizes too, and write a profile there, like laptop.yaml.")
    ] = None,
) -> None:
    """Time a training step, compression and aggregation."""
    from testbed.compute.step_benchmark import measure_steps
    from testbed.compute.step_profile import StepProfile, path_fault, sizes_around
    from testbed.compute.throughput_benchmark import measure_throughputs

    model, data = _resolved(model, data, batch)
    if write and (fault := path_fault(write)):
        raise UserError(fault)
    try:
        steps = measure_steps(model, data, sizes_around(batch) if write else [batch])
    except Exception as error:  # a model of the user's own may do anything
        raise UserError(f"{model} cannot be measured with {data}: {' '.join(str(error).split())}") from error
    throughputs = measure_throughputs()
    *lines, step = steps[batch].report(model, data, batch)
    lines += [
        "throughputs on one thread, optional keys of compute:",
        *(f"  {key}" for key in throughputs.format_keys()),
    ]
    lines.append(step)
    if write:
        lines += StepProfile(model, data, steps, throughputs).write(write)
    for line in lines:
        say_whole(line)


def _resolved(model: str, data: str, batch: int) -> tuple[str, str]:
    """Return the full names of a model and a data set; UserError if the model cannot be trained on it."""
    from testbed.spec.user_code import is_user_code, resolved, unknown_name
    from testbed.workload.datasets.registry import DATASETS, source
    from testbed.workload.layout import model_fault
    from testbed.workload.models.registry import MODELS

    if not is_user_code(model) and model not in MODELS:
        raise UserError(unknown_name(model, "a model", MODELS))
    if not is_user_code(data) and data not in DATASETS:
        raise UserError(unknown_name(data, "a data set", DATASETS))
    model, data = resolved(model, Path.cwd()), resolved(data, Path.cwd())
    if fault := source(data).missing() or model_fault(model, data, batch):
        raise UserError(fault)
    return model, data


def profiles() -> None:
    """List devices whose speed or power an experiment can name.

    An experiment names one like this: compute: {step: p100/resnet-50}, or energy: orange-pi-5.
    """
    from testbed.spec.sections.profiles import published
    from testbed.terminal.console import show
    from testbed.terminal.profile_table import listed

    show(listed(published()))
