"""The imports that `testbed run` shares with its simulated runs. This module must not import NumPy."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any

from testbed.compute.determinism import DETERMINISTIC_ENV
from testbed.errors import UserError
from testbed.heap import build_frozen_heap
from testbed.runner.builtin_experiments import find_builtin_experiment
from testbed.spec.engines import ENGINES
from testbed.spec.table_reference import is_table
from testbed.spec.user_code import is_user_code

COMMAND_MODULES = ("testbed.runner.experiment", "testbed.runner.validation.settings_checks")
"""Modules that only the command needs. They are imported without garbage collection, like the shared ones."""


def share_imports(file: Path, engine: str | None, settings: Sequence[str]) -> None:
    """Import what the command and the runs both need, and fork the process that will become the runs' fork server.

    Nothing happens unless that leaves the results unchanged. The server is then a new interpreter.
    """
    is_unused = "numpy" not in sys.modules and threading.active_count() == 1
    if sys.platform != "linux" or not is_unused:  # the system libraries of macOS do not survive a fork
        return
    if not can_share_numpy(file, engine, settings):
        return
    variables = dict(os.environ)
    os.environ.update(DETERMINISTIC_ENV)  # NumPy reads these only when it is imported
    try:
        with build_frozen_heap():
            from testbed.engines.host.standby import fork_standby
            from testbed.engines.sim.forkserver import PRELOAD_MODULES

            for module in PRELOAD_MODULES:
                import_module(module)
    finally:
        os.environ.clear()
        os.environ.update(variables)
    with suppress(OSError):  # a limit on processes, which the runs will report
        fork_standby()
    with build_frozen_heap():
        for module in COMMAND_MODULES:
            import_module(module)


def can_share_numpy(file: Path, engine: str | None, settings: Sequence[str]) -> bool:
    """Return whether an experiment is simulated and has no data loader.

    A loader runs in this process. With the runs' settings of NumPy, it would use one thread and might round
    differently than under `testbed check`. The file is only parsed here, because its validation imports NumPy.
    """
    from testbed.spec.parsing.yaml_loader import parse_yaml, read_yaml

    path = find_builtin_experiment(file) or file
    if not os.path.isfile(path):  # a pipe can be read only once
        return False
    try:
        values = list(_flatten(read_yaml(path).value))
        for setting in settings:
            key, _, text = setting.partition("=")
            values += _flatten(parse_yaml(text, key).value, f".{key.strip()}")
    except (UserError, RecursionError):  # reported when the experiment is read
        return False
    engine = engine or dict(values).get(".engine")
    if engine not in ENGINES or not ENGINES[engine].simulated:
        return False
    return not any("data" in key and is_user_code(value) and not is_table(value) for key, value in values)


def _flatten(value: Any, key: str = "") -> Iterator[tuple[str, str]]:
    """Yield each string in a document with its dotted key."""
    if isinstance(value, str):
        yield key, value
    elif isinstance(value, Mapping):
        for name, item in value.items():
            yield from _flatten(item, f"{key}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from _flatten(item, key)
