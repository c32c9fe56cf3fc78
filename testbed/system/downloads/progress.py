"""The progress of a download, as one line on a terminal. Nothing is written to a file or a pipe."""

import shutil
import sys


def show_status(text: str) -> None:
    """Replace the current line of the terminal. An empty text clears it."""
    if sys.stderr is not None and sys.stderr.isatty():
        width = shutil.get_terminal_size().columns - 1  # a line that wraps cannot be replaced
        print(f"\r{text[:width]:<{width}}\r", end="", file=sys.stderr, flush=True)


def show_progress(name: str, received: int, size: int | None) -> None:
    """Show how many bytes of a file have arrived."""
    if size:
        show_status(f"{name}: {received / 1e6:.1f} of {size / 1e6:.1f} MB ({100 * received // size}%)")
    else:
        show_status(f"{name}: {received / 1e6:.1f} MB")
