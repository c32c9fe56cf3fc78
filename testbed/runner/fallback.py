"""Fallback to the sim engine on machines that cannot run the guest kernel."""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import EmulationUnavailableError, UserError
from testbed.runner import experiment
from testbed.runner.loading import install_builtin_datasets
from testbed.runner.validation.ignored_settings import format_ignored, list_ignored

if TYPE_CHECKING:
    from testbed.runner.events import Listener
    from testbed.runner.experiment import ExecutionOptions, Outcome
    from testbed.spec.loader.sweep import Sweep

log = logging.getLogger(__name__)
FALLBACK_ENGINE = "sim"


def run_with_fallback(
    parse: Callable[[str | None], Sweep],
    engine: str | None,
    results: Path,
    options: ExecutionOptions,
    listener: Listener,
) -> tuple[Sweep, Outcome]:
    """Run an experiment, on the sim engine if it cannot be emulated and the caller has not chosen an engine.

    There is no fallback if the sim engine would ignore a setting of the network.

    Args:
        parse: Callback that returns the experiment, given an engine override.
        engine: The caller's engine override.
        results: Root directory of all results.
        options: Execution options.
        listener: Receiver of progress updates.

    Returns:
        The experiment that was run, and its outcome.
    """
    sweep = parse(engine)
    install_builtin_datasets(sweep)
    try:
        return sweep, experiment.run_experiment(sweep, results, options, listener)
    except EmulationUnavailableError as error:
        if engine is not None or options.cluster:
            raise
        try:
            sweep = parse(FALLBACK_ENGINE)
        except UserError as reason:
            raise UserError(f"{error}\nThe sim engine cannot run this experiment either: {reason}") from None
        if ignored := list_ignored(sweep):
            problem = f"The sim engine ignores {format_ignored(ignored)}, so it would time another network"
            raise UserError(f'{error}\n{problem}. To accept that, add --engine sim (engine="sim" in Python).') from None
        log.warning("%s\nFalling back to the sim engine.", error)
    outcome = experiment.run_experiment(sweep, results, options, listener)
    log.warning("%s is simulated, not emulated, because the virtual engine is unavailable.", results / sweep.name)
    return sweep, outcome
