"""Layout of screen figures: a one-line title, the panels and a short footnote."""

import textwrap
from collections.abc import Sequence
from typing import Any

from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import SubFigure

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.fonts import measure_text, sanitise_text, wrap_text
from testbed.analysis.figures.drawing.paper_layout import PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, GREY, RED
from testbed.analysis.text.caption import format_footnote, format_paper_caption
from testbed.record.caveat import format_partial_note
from testbed.record.results import Results

WIDTH = 7.0
"""Default figure width in inches."""
TITLE_SIZE, SMALL_SIZE = 10.5, 7.5
"""Font sizes in points."""
BOLD_CPI, REGULAR_CPI = 112, 134
"""Average characters per inch at a font size of 1 pt, for bold and regular text."""
MAX_TITLE_CHARS = 88
"""Length of a title that fits on one line at the default width."""
MIN_TITLE_SCALE = 0.8
"""Factor by which a long title shrinks before it is wrapped."""


def create_screen_figure(
    results: Results | Comparison,
    title: str,
    height: float,
    notes: Sequence[str] = (),
    width: float = WIDTH,
    font_scale: float = 1.0,
    *,
    key: str = "",
    footnote: str = "",
) -> SubFigure:
    """Create a figure with a title, a footnote and a caption, and return the subfigure for the panels.

    Args:
        results: Runs that the figure shows.
        title: Text above the panels.
        height: Height of the subfigure in inches.
        notes: The rest of the caption; see `format_paper_caption`.
        width: Width in inches.
        font_scale: Factor for the font sizes of the title and the footnote.
        key: Short explanation of the symbols, for the footnote.
        footnote: Text that replaces `key`, the seeds and the task. It follows the most severe warning.
    """
    comparison, room = Comparison.of(results), 72 * (width - 0.2)
    large, small = font_scale * TITLE_SIZE, font_scale * SMALL_SIZE
    heading = [sanitise_text(title.removesuffix("."))]
    partial_note = format_partial_note(comparison.caveats)
    if partial_note:
        heading = [f"Partial: {heading[0]}"]
    scale = room / max(room, 1.02 * measure_text(heading[0], large, bold=True))
    if scale < MIN_TITLE_SCALE:
        scale, heading = MIN_TITLE_SCALE, textwrap.wrap(heading[0], int(room / 72 * BOLD_CPI / large / MIN_TITLE_SCALE))
    chars = int(room / 72 * REGULAR_CPI / small)
    text, has_error = format_footnote(comparison, key, chars, title=title, description=footnote)
    lines = wrap_text(text, small, room)
    if partial_note:
        lines += wrap_text(partial_note, small, room)
    top_height, bottom_height = 0.08 + 1.4 * large * len(heading) / 72, 0.06 + 1.5 * small * len(lines) / 72
    figure = PaperFigure(figsize=(width, top_height + height + bottom_height), facecolor="white", layout="constrained")
    figure.caption = format_paper_caption(comparison, title, notes)
    figure.source = comparison
    engine: Any = figure.get_layout_engine()
    engine.set(w_pad=0.08)
    FigureCanvasAgg(figure)
    ratios = [top_height, height, bottom_height]
    parts: list[SubFigure] = list(figure.subfigures(3, 1, squeeze=False, height_ratios=ratios).flat)
    top, body, footer = parts
    x, colour = 0.1 / width, RED if has_error else GREY
    top.text(x, 1 - 0.08 / top_height, "\n".join(heading), size=scale * large, weight="bold", color=BLACK, va="top")
    footer.text(x, 0.06 / bottom_height, "\n".join(lines), size=small, color=colour, va="bottom")
    return body
