"""Omission of the layout and the rendering of saved figures, which take longer than a small experiment.

Figures are still built, with their captions, and the report is still written. Only the images are placeholders.
An environment variable carries the decision, so that it also reaches the commands of `tests.support.cli`.
"""

import os
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import IO

lazy from matplotlib.figure import Figure

lazy from testbed.analysis.figures import comparison
lazy from testbed.analysis.figures.paper import render

SKIP_DRAWING = "TESTS_SKIP_DRAWING"


def make_drawing_optional() -> None:
    """Make the figures that this process saves obey `SKIP_DRAWING`."""
    comparison.freeze_layout = _make_optional(comparison.freeze_layout)
    render.finalise_layout = _make_optional(render.finalise_layout)


@contextmanager
def set_drawing(draws: bool) -> Iterator[None]:
    """Decide whether the figures that are saved in a block are drawn."""
    previous = os.environ.get(SKIP_DRAWING, "")
    os.environ[SKIP_DRAWING] = "" if draws else "1"
    try:
        yield
    finally:
        os.environ[SKIP_DRAWING] = previous


def _make_optional(lay_out: Callable[[Figure], None]) -> Callable[[Figure], None]:
    """Wrap a function that precedes the saving of a figure."""

    def lay_out_or_skip(figure: Figure) -> None:
        if os.environ.get(SKIP_DRAWING):
            figure.savefig = _write_placeholder
        else:
            lay_out(figure)

    return lay_out_or_skip


def _write_placeholder(file: IO[bytes], **options: object) -> None:
    """Write text that differs each time, so that a test fails if it reads an image or expects equal ones."""
    file.write(f"add the marker `draws` to draw this figure ({uuid.uuid4()})".encode())
