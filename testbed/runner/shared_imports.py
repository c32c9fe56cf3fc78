"""The imports that `testbed run` shares with its simulated runs. This module must not import NumPy."""

import os
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path

from testbed.compute.determinism import DETERMINISTIC_ENV, FORK_ENV
from testbed.errors import UserError
from testbed.runner.builtin_experiments import find_builtin_experiment
from testbed.spec.engines import ENGINES
from testbed.system.heap import build_frozen_heap

COMMAND_MODULES = ("testbed.runner.experiment", "testbed.runner.validation.settings_checks")
"""Modules that only the command needs. They are imported without garbage collection, like the shared ones."""


def share_imports(file: Path, engine: str | None, settings: Sequence[str]) -> None:
    """Import what the command and the runs both need, and fork the process that will become the runs' fork server.

    Nothing happens unless that leaves the results unchanged. The server is then a new interpreter.
    """
    is_unused = "numpy" not in sys.modules and threading.active_count() == 1
    if sys.platform != "linux" or not is_unused:  # the system libraries of macOS do not survive a fork
        return
    if sys.flags.hash_randomization or not can_share_numpy(file, engine, settings):
        return
    variables = dict(os.environ)
    os.environ.update(DETERMINISTIC_ENV | FORK_ENV)  # NumPy and PyArrow read these only when they are imported
    try:
        with build_frozen_heap():
            from testbed.engines.sim.startup.forkserver import PRELOAD_MODULES
            from testbed.engines.sim.startup.standby import fork_standby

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
    """Return whether an experiment is simulated. It is only parsed here, because its validation imports NumPy."""
    from testbed.spec.parsing.yaml_loader import parse_yaml, read_yaml

    path = find_builtin_experiment(file) or file
    if not os.path.isfile(path):  # a pipe can be read only once
        return False
    try:
        document = read_yaml(path).value
        configured = document.get("engine") if isinstance(document, Mapping) else None
        for setting in settings:
            key, _, text = setting.partition("=")
            if key.strip() == "engine":
                configured = parse_yaml(text, key).value
    except UserError, RecursionError:  # reported when the experiment is read
        return False
    engine = engine or str(configured)
    return engine in ENGINES and ENGINES[engine].simulated
