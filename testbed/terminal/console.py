"""Console output and configuration of the `testbed` logger."""

import logging
import os
import sys
from collections.abc import Iterable, Sequence
from enum import StrEnum
from io import StringIO
from typing import TYPE_CHECKING, Self

from rich.console import Console, RenderableType
from rich.table import Table
from rich.text import Text

if TYPE_CHECKING:
    from rich.live import Live

type Block = str | Table
"""A paragraph of plain text, or a table."""
CONSOLE = Console()
PLAIN_WIDTH = 100
"""Width in columns of a result that is not shown on a terminal."""
LogLevel = StrEnum("LogLevel", ["debug", "info", "warning", "error"])


def echo(text: str) -> None:
    """Print text, word-wrapped if stdout is a terminal."""
    CONSOLE.print(text, markup=False, highlight=False, soft_wrap=not CONSOLE.is_terminal)


def echo_unwrapped(text: str) -> None:
    """Print a path or a command without wrapping it, so that it can be copied."""
    CONSOLE.print(text, markup=False, highlight=False, soft_wrap=True)


def get_result_width() -> int:
    """Return the number of columns for a result: those of the terminal, or else `COLUMNS` or `PLAIN_WIDTH`."""
    console = Console()
    if console.is_terminal or "COLUMNS" in os.environ:
        return console.width
    return PLAIN_WIDTH


def show(content: RenderableType, width: int | None = None) -> None:
    """Print a Rich renderable, as plain text if stdout is not a terminal."""
    console = Console(width=width)  # by default, it picks up the current terminal width
    if console.is_terminal:
        console.print(content, highlight=False)
    else:
        print(render_plain(content, console.width))


def create_table(labels: Sequence[str], values: Sequence[str]) -> Table:
    """Create a table without borders, with left-aligned `labels` columns and right-aligned `values` columns."""
    table = Table(box=None, pad_edge=False, title_justify="left", title_style="")
    for index, heading in enumerate([*labels, *values]):
        table.add_column(Text(heading), justify="left" if index < len(labels) else "right", overflow="fold")
    return table


def measure_width(table: Table) -> int:
    """Return the number of columns in which a table fits without wrapping."""
    return Console(width=sys.maxsize).measure(table).maximum


def show_blocks(blocks: Iterable[Block]) -> None:
    """Print paragraphs and tables, each after an empty line."""
    for block in blocks:
        echo("")
        if isinstance(block, str):
            echo(block)
        else:
            show(block, get_result_width())


def render_blocks(blocks: Iterable[Block]) -> str:
    """Render paragraphs and tables as plain text."""
    return "\n\n".join(block if isinstance(block, str) else render_plain(block) for block in blocks)


def render_plain(content: RenderableType, width: int = PLAIN_WIDTH) -> str:
    """Render content as plain text of at most `width` columns, without trailing whitespace."""
    stream = StringIO()
    console = Console(file=stream, width=width, color_system=None, force_terminal=False, force_jupyter=False)
    console.print(content, highlight=False)
    return "\n".join(line.rstrip() for line in stream.getvalue().splitlines())


class _ConsoleHandler(logging.Handler):
    """Default log handler: plain messages, with warnings and errors on stderr and the rest on stdout."""

    def emit(self, record: logging.LogRecord) -> None:
        if record.name != "testbed.events":  # these duplicate the progress display
            print(record.getMessage(), file=sys.stderr if record.levelno >= logging.WARNING else sys.stdout, flush=True)


def configure_logging() -> None:
    """Install the default handler on the `testbed` logger."""
    log = logging.getLogger("testbed")
    if not any(isinstance(handler, _ConsoleHandler) for handler in log.handlers):
        log.addHandler(_ConsoleHandler())
        log.setLevel(logging.INFO)
        log.propagate = False


def set_log_level(level: LogLevel | None) -> None:
    """Send timestamped log records of at least `level` to stderr. None keeps the current configuration."""
    if level:
        log, handler = logging.getLogger("testbed"), logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
        log.handlers = [handler]
        log.setLevel(level.upper())


class LiveDisplay:
    """Base class of a context manager that redraws `_live`, which is None if the output is not a terminal."""

    _live: Live | None

    def __enter__(self) -> Self:
        if self._live:
            self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._live:
            self._live.stop()
