"""Fonts and escaping for names in figures, including scripts that matplotlib's own font lacks, such as Chinese."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache, wraps
from typing import ParamSpec, TypeVar

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.font_manager import fontManager, get_font
from matplotlib.text import Text
from matplotlib.ticker import FixedFormatter, FuncFormatter

_Args = ParamSpec("_Args")
_Figure = TypeVar("_Figure", bound=Figure | None)

LONGEST_PLACE = 24
"""characters."""
_TICK_FORMULA = re.compile(r"\$\\mathdefault\{[-\u2212\d.]+(\\times10)?(\^\{[-\u2212\d.]+\})?\}\$")
"""A number as Matplotlib writes it on a logarithmic axis."""
_OWN = "DejaVu Sans"
_WIDER = (
    "Noto Sans CJK SC", "Noto Sans CJK JP", "Noto Sans CJK KR", "Source Han Sans SC", "WenQuanYi Micro Hei",
    "WenQuanYi Zen Hei", "Droid Sans Fallback", "PingFang SC", "Hiragino Sans GB", "Microsoft YaHei", "SimHei",
    "Noto Sans", "Noto Sans Devanagari", "Noto Sans Bengali", "Noto Sans Tamil", "Noto Sans Thai",
)  # fmt: skip
"""fallback families, in order of preference."""


def take_wider_fonts() -> None:
    """Add the installed fallback fonts. Letters that matplotlib's own font has are drawn exactly as before."""
    matplotlib.rcParams["font.family"] = [*matplotlib.rcParams["font.family"], *_installed()]


def legible(words: str) -> str:
    """Return text that matplotlib can draw: dollar signs are escaped, as they would begin a formula, and letters that
    no installed font has become their code points, as they would all be the same box.
    """
    words = re.sub(r"(?<!\\)\$", r"\\$", words)
    return "".join(letter if letter in _letters() or letter == "\n" else f"<{ord(letter):X}>" for letter in words)


def short_place(site: str) -> str:
    """Shorten a site's name where there is little room. Long ones lose their middle, as their ends tell them apart."""
    return site if len(site) <= LONGEST_PLACE else f"{site[: LONGEST_PLACE - 9]}\N{HORIZONTAL ELLIPSIS}{site[-8:]}"


def make_legible(figure: Figure) -> None:
    """Apply `legible` to every text of a figure except numbers on axes, which may be formulas."""
    for text in figure.findobj(Text):
        if isinstance(text, Text):
            text.set_text(_escape_label(text.get_text()))
    for axes in figure.findobj(Axes):
        for axis in (axes.xaxis, axes.yaxis) if isinstance(axes, Axes) else ():
            if isinstance(names := axis.get_major_formatter(), FixedFormatter):  # rewrites labels at each drawing
                names.seq = [legible(str(name)) for name in names.seq]
            elif type(names) is FuncFormatter:  # as installed by `set_ticks` with labels
                axis.set_major_formatter(_LegibleFormatter(names.func))


def escape_text(draw: Callable[_Args, _Figure]) -> Callable[_Args, _Figure]:
    """Decorate a function whose figure shows free text from the user, so that callers can render it themselves."""

    @wraps(draw)
    def draw_escaped(*args: _Args.args, **kwargs: _Args.kwargs) -> _Figure:
        figure = draw(*args, **kwargs)
        if figure is not None:
            make_legible(figure)
        return figure

    return draw_escaped


class _LegibleFormatter(FuncFormatter):
    """Escapes the tick labels that a function returns."""

    def __call__(self, x: float, pos: int | None = None) -> str:
        return _escape_label(str(super().__call__(x, pos)))


def _escape_label(label: str) -> str:
    return label if _TICK_FORMULA.fullmatch(label) else legible(label)


@cache
def _installed() -> dict[str, str]:
    """Return the font file of each fallback family that is installed."""
    files = {font.name: font.fname for font in fontManager.ttflist}
    return {family: files[family] for family in _WIDER if family in files}


@cache
def _letters() -> frozenset[str]:
    """Return every character that can be drawn."""
    files = [font.fname for font in fontManager.ttflist if font.name == _OWN] + list(_installed().values())
    return frozenset(chr(code) for file in files for code in get_font(file).get_charmap())
