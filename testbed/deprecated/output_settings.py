"""Protection of the command's messages and figures from the global settings of user code in the same process."""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout


@contextmanager
def keep_output_settings() -> Iterator[None]:
    """Restore the standard streams, the configuration of `logging` and the style of Matplotlib after the block."""
    with redirect_stdout(sys.stdout), redirect_stderr(sys.stderr), _keep_logging(), _keep_figure_style():
        yield


@contextmanager
def _keep_logging() -> Iterator[None]:
    root = logging.getLogger()
    level = root.level
    handlers = list(root.handlers)
    threshold = root.manager.disable
    loggers = [item for item in list(root.manager.loggerDict.values()) if isinstance(item, logging.Logger)]
    enabled = [logger for logger in loggers if not logger.disabled]
    try:
        yield
    finally:
        root.setLevel(level)
        root.handlers[:] = handlers
        logging.disable(threshold)
        for logger in enabled:  # `dictConfig` disables all existing loggers
            logger.disabled = False


@contextmanager
def _keep_figure_style() -> Iterator[None]:
    if "matplotlib" in sys.modules:
        import matplotlib  # waits if another thread is still importing it

        with matplotlib.rc_context():
            yield
        return
    try:
        yield
    finally:
        if "matplotlib" in sys.modules:
            import matplotlib

            matplotlib.rc_file_defaults()
