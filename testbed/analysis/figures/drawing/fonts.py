"""Font fallback and escaping for user-supplied text, including scripts that Matplotlib's default font lacks."""

import logging
import re
import textwrap
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, wraps
from typing import Any

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.font_manager import FontProperties, fontManager, get_font
from matplotlib.text import Text
from matplotlib.textpath import text_to_path
from matplotlib.ticker import FixedFormatter, FuncFormatter

log = logging.getLogger(__name__)
MAX_SITE_CHARS = 24
"""Maximum length of a site label in characters."""
_TICK_FORMULA = re.compile(r"\$\\mathdefault\{[-\u2212\d.]+(\\times10)?(\^\{[-\u2212\d.]+\})?\}\$")
"""Pattern for the mathtext tick labels of a logarithmic axis."""
_LAYOUT_TABLES = ("GDEF", "GPOS", "GSUB", "MATH", "kern")
_DEFAULT_FONT = "DejaVu Sans"
_FALLBACK_FONTS = (
    "Noto Sans CJK SC", "Noto Sans CJK JP", "Noto Sans CJK KR", "Source Han Sans SC", "WenQuanYi Micro Hei",
    "WenQuanYi Zen Hei", "Droid Sans Fallback", "PingFang SC", "Hiragino Sans GB", "Microsoft YaHei", "SimHei",
    "Noto Sans", "Noto Sans Devanagari", "Noto Sans Bengali", "Noto Sans Tamil", "Noto Sans Thai",
)  # fmt: skip
"""Fallback font families in order of preference."""


def register_fallback_fonts() -> None:
    """Append the installed fallback fonts to Matplotlib's font list. The default font keeps priority."""
    matplotlib.rcParams["font.family"] = [*matplotlib.rcParams["font.family"], *_find_fallback_fonts()]


@contextmanager
def omit_layout_tables() -> Iterator[None]:
    """Embed fonts without their OpenType layout tables, which are slow to subset and which PDF viewers ignore."""
    from fontTools import subset  # type: ignore[import-untyped]

    load_font = subset.load_font

    def load_without_layout(*args: Any, **kwargs: Any) -> Any:
        font = load_font(*args, **kwargs)
        for table in _LAYOUT_TABLES:
            if table in font:
                del font[table]
        return font

    subset.load_font = load_without_layout  # the subsetter parses even the tables that its options drop
    try:
        yield
    finally:
        subset.load_font = load_font


def sanitise_text(text: str) -> str:
    """Escape dollar signs, which would start mathtext, and replace characters without a glyph by their code points."""
    text = re.sub(r"(?<!\\)\$", r"\\$", text)
    if not (missing := set(text) - _get_charset() - {"\n"}):
        return text
    if any(char.isalpha() for char in missing):
        _report_missing_font()
    return "".join(f"<{ord(char):X}>" if char in missing else char for char in text)


@cache
def _report_missing_font() -> None:
    log.warning(
        "no font has the characters of some names, so figures show code points; install one, such as fonts-noto-cjk, "
        "and delete %s", matplotlib.get_cachedir(),
    )  # fmt: skip


def measure_text(text: str, size: float, bold: bool = False) -> float:
    """Return the width in points of a line of text at a font size in points."""
    font = FontProperties(size=size, weight="bold" if bold else "normal")
    return float(text_to_path.get_text_width_height_descent(sanitise_text(text), font, ismath=False)[0])


def elide(text: str, size: float, width: float, bold: bool = False) -> str:
    """Sanitise a line of text, and omit as much of its middle as is needed to fit in `width` points."""
    short, length = text, len(text)
    while length > 2 and (excess := measure_text(short, size, bold) / width) > 1:
        length = max(2, min(length - 1, int(length / excess)))
        short = f"{text[: length - length // 3]}\N{HORIZONTAL ELLIPSIS}{text[len(text) - length // 3 :]}"
    return sanitise_text(short)


def wrap_text(text: str, size: float, width: float) -> list[str]:
    """Break text into sanitised lines that fit in `width` points, without omitting any of it."""
    length, lines = len(text), [text]
    while length > 1 and (excess := max(measure_text(line, size) for line in lines) / width) > 1:
        length = max(1, min(length - 1, int(length / excess)))
        lines = textwrap.wrap(text, length, break_on_hyphens=False)
    return [sanitise_text(line) for line in lines]


def shorten_site(site: str) -> str:
    """Shorten a long site name by eliding the middle, because names tend to differ at their ends."""
    return site if len(site) <= MAX_SITE_CHARS else f"{site[: MAX_SITE_CHARS - 9]}\N{HORIZONTAL ELLIPSIS}{site[-8:]}"


def sanitise_figure(figure: Figure) -> None:
    """Apply `sanitise_text` to all text in a figure except mathtext tick labels."""
    artists = figure.findobj()
    for text in artists:
        if isinstance(text, Text):
            text.set_text(_escape_label(text.get_text()))
    for axes in artists:
        for axis in (axes.xaxis, axes.yaxis) if isinstance(axes, Axes) else ():
            if isinstance(formatter := axis.get_major_formatter(), FixedFormatter):  # regenerates labels on every draw
                formatter.seq = [sanitise_text(str(name)) for name in formatter.seq]
            elif type(formatter) is FuncFormatter:  # as installed by `set_ticks` with labels
                axis.set_major_formatter(_EscapingFormatter(formatter.func))


def escape_text[**P, F: Figure | None](draw: Callable[P, F]) -> Callable[P, F]:
    """Decorate a plot function so that user-supplied text in the returned figure is safe to render."""

    @wraps(draw)
    def draw_escaped(*args: P.args, **kwargs: P.kwargs) -> F:
        figure = draw(*args, **kwargs)
        if figure is not None:
            sanitise_figure(figure)
        return figure

    return draw_escaped


class _EscapingFormatter(FuncFormatter):
    """Tick formatter that escapes its output."""

    def __call__(self, x: float, pos: int | None = None) -> str:
        return _escape_label(str(super().__call__(x, pos)))


def _escape_label(label: str) -> str:
    return label if _TICK_FORMULA.fullmatch(label) else sanitise_text(label)


@cache
def _find_fallback_fonts() -> dict[str, str]:
    """Return the font file of each fallback family that is installed."""
    files = {font.name: font.fname for font in fontManager.ttflist}
    return {family: files[family] for family in _FALLBACK_FONTS if family in files}


@cache
def _get_charset() -> frozenset[str]:
    """Return every character that can be drawn."""
    files = [font.fname for font in fontManager.ttflist if font.name == _DEFAULT_FONT]
    files += _find_fallback_fonts().values()
    return frozenset(chr(code) for file in files for code in get_font(file).get_charmap())
