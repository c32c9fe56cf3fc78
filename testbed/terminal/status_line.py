"""Progress of a command with several stages, on one line per stage."""

import time

from rich.console import Console
from rich.live import Live
from rich.spinner import Spinner
from rich.text import Text

from testbed.terminal.console import CONSOLE, LiveDisplay
from testbed.terminal.progress import STATUS_INTERVAL


class StatusLine(LiveDisplay):
    """A line that is redrawn on a terminal. Elsewhere it is printed when a stage starts, and then periodically."""

    def __init__(self, console: Console = CONSOLE, live: bool = True) -> None:
        self._console, self._spinner = console, Spinner("dots")
        self._live = Live(self._spinner, console=console, transient=True) if live and console.is_terminal else None
        self._stage, self._printed = "", 0.0

    def update(self, stage: str, text: str) -> None:
        """Show the latest status. On a terminal, the title of each stage remains above it."""
        is_new, self._stage = stage != self._stage, stage
        if self._live:
            self._spinner.update(text=Text(text))
            if is_new:
                self._console.out(stage, highlight=False)
        elif is_new or time.monotonic() >= self._printed + STATUS_INTERVAL:
            self._printed = time.monotonic()
            self._console.out(text, highlight=False)
