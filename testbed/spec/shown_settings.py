"""The settings of a run that outputs may show.

A run's spec also holds what only its execution needs: the stand-in task of a run without a dataset, and the content of
the files that a Mininet script exported. Outputs take their settings from here, so that none has to hide these itself.
"""

from typing import Any

from testbed.spec.model_size import STAND_IN
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise


def serialise_settings(run: RunSpec) -> dict[str, Any]:
    """Return a run's settings as plain values."""
    settings: dict[str, Any] = serialise(run)
    for key in _list_stand_ins(run):
        del settings["workload"][key]
    if run.network.controller and run.network.controller.exports:
        settings["network"]["controller"]["exports"].pop("files")
    return settings


def get_shown_lr(run: RunSpec) -> float | None:
    """Return the learning rate, or None if the run trains no model of the testbed's."""
    if run.algorithm.programs or "lr" in _list_stand_ins(run):
        return None
    return run.workload.lr


def get_shown_overrides(run: RunSpec) -> dict[str, Any]:
    """Return the training keys that a run's entry overrides, other than the rate. Each option has its own key."""
    overrides: dict[str, Any] = {}
    for key, value in (run.algorithm.training or {}).items():
        if key == "optimizer_options" and isinstance(value, dict):
            overrides |= {f"{key}.{option}": item for option, item in value.items()}
        else:
            overrides[key] = "none" if value is None else value
    return overrides


def _list_stand_ins(run: RunSpec) -> tuple[str, ...]:
    """Return the keys of the workload that the user did not choose."""
    return tuple(STAND_IN) if run.workload.parameters else ()
