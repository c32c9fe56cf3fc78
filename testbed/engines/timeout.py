"""The wall-clock limit of a run. A plain number limits its total time, and the default only a time without progress."""

from typing import TYPE_CHECKING

from testbed.spec.engines import ENGINES

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec


class ProgressTimeout(float):
    """Seconds for which virtual time may stand still while no gradient, evaluation or program's output advances."""


DEFAULT_TIMEOUT = ProgressTimeout(3600)


def restarts_on_progress(timeout: float, run: RunSpec) -> bool:
    """Return whether a timeout counts from the run's last progress. In real time, it never does."""
    return isinstance(timeout, ProgressTimeout) and not ENGINES[run.engine].real_time
