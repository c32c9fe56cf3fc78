"""Progress display for scripts (stderr) and notebooks (cell output)."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from io import StringIO
from pathlib import Path
from threading import Lock
from typing import Any

from rich.console import Console
lazy from IPython.display import display

from testbed.record.progress import Progress
from testbed.runner.events import Batch, Listener, ProgressCallback
from testbed.terminal.console import render_plain
from testbed.terminal.listener import ProgressListener, create_view, format_preview

REFRESH_INTERVAL = 0.5
"""Seconds between table refreshes."""


def create_listener() -> Listener:
    """Return a notebook listener under Jupyter, and a terminal listener otherwise."""
    return NotebookListener() if _in_notebook() else ProgressListener(Console(stderr=True))


def _in_notebook() -> bool:
    shell = sys.modules.get("IPython")
    return shell is not None and type(shell.get_ipython()).__name__ == "ZMQInteractiveShell"


class NotebookListener(Listener):
    """Listener that displays a live progress table in the cell output."""

    shows_preview = True

    def previewed(self, figure: Path, results: Path) -> None:
        print(format_preview(figure, results))

    def printed(self, text: str) -> None:
        print(text)

    @contextmanager
    def running(self, batch: Batch) -> Iterator[ProgressCallback]:
        # Force terminal mode so that the view renders a table instead of log lines.
        console = Console(file=StringIO(), force_terminal=True, width=100, height=30)
        view, lock, last_refresh = create_view(batch, console), Lock(), 0.0

        def render() -> dict[str, Any]:
            return {"text/plain": render_plain(view.render())}

        handle = display(render(), raw=True, display_id=True)

        def on_progress(progress: Progress) -> None:
            nonlocal last_refresh
            view.update(progress)
            with lock:
                if time.monotonic() - last_refresh >= REFRESH_INTERVAL:
                    last_refresh = time.monotonic()
                    handle.update(render(), raw=True)

        try:
            yield on_progress
        finally:
            handle.update(render(), raw=True)
