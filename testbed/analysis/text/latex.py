"""Text, tables and floats in LaTeX. They compile with pdflatex, whatever their characters; tables need no package."""

import re
import unicodedata
from collections.abc import Collection, Iterable, Sequence

COLUMN_WIDTH = 26.5
"""Width of a column of a two-column, 10 pt article, in ems of the table's font."""
COLUMN_GAP = 0.8
"""Distance between a table's columns in ems."""
MIN_NAME_WIDTH = 6.5
"""Width in ems below which names are not wrapped."""
PLAIN_RULES = r"\providecommand{\toprule}{\hline}\providecommand{\midrule}{\hline}\providecommand{\bottomrule}{\hline}"
"""The rules of booktabs, for a document that does not load it."""

_TEXT_SYMBOLS = {
    "\\": "textbackslash", "~": "textasciitilde", "^": "textasciicircum", "|": "textbar",
    "\N{EN DASH}": "textendash", "\N{EM DASH}": "textemdash", "…": "dots", "†": "dag", "‡": "ddag", "§": "S",
    "\N{LEFT SINGLE QUOTATION MARK}": "textquoteleft", "\N{RIGHT SINGLE QUOTATION MARK}": "textquoteright",
    "“": "textquotedblleft", "”": "textquotedblright", "£": "pounds", "€": "texteuro", "¥": "textyen",
    "°": "textdegree", "©": "copyright", "®": "textregistered", "™": "texttrademark", "ß": "ss", "æ": "ae", "Æ": "AE",
    "œ": "oe", "Œ": "OE", "ø": "o", "Ø": "O", "ł": "l", "Ł": "L", "\N{LATIN SMALL LETTER DOTLESS I}": "i",
}  # fmt: skip
_MATH_SYMBOLS = {
    "<": "<", ">": ">", "\N{MINUS SIGN}": "-", "\N{MULTIPLICATION SIGN}": r"\times", "·": r"\cdot", "÷": r"\div",
    "±": r"\pm", "≤": r"\leq", "≥": r"\geq", "≠": r"\neq", "≈": r"\approx", "∝": r"\propto", "∈": r"\in",
    "∞": r"\infty", "√": r"\surd", "∇": r"\nabla", "∂": r"\partial", "∑": r"\Sigma", "∆": r"\Delta", "→": r"\to",
    "←": r"\gets", "↔": r"\leftrightarrow", "↑": r"\uparrow", "↓": r"\downarrow", "★": r"\star", "•": r"\bullet",
    "\N{SCRIPT SMALL L}": r"\ell", "\N{PRIME}": "'", "\N{FRACTION SLASH}": "/",
}  # fmt: skip
_GREEK_SMALL = (
    r"\alpha \beta \gamma \delta \varepsilon \zeta \eta \theta \iota \kappa \lambda \mu \nu \xi o \pi \rho \varsigma "
    r"\sigma \tau \upsilon \varphi \chi \psi \omega"
)
_GREEK_CAPITALS = r"A B \Gamma \Delta E Z H \Theta I K \Lambda M N \Xi O \Pi P \Sigma T \Upsilon \Phi X \Psi \Omega"
_MATH_SYMBOLS.update(zip("αβγδεζηθικλμνξοπρςστυφχψω", _GREEK_SMALL.split(), strict=True))
_MATH_SYMBOLS.update(zip("ΑΒΓΔΕΖΗΘΙΚΛΜΝΞΟΠΡΣΤΥΦΧΨΩ", _GREEK_CAPITALS.split(), strict=True))
_ACCENTS = {
    "\u0300": "`", "\u0301": "'", "\u0302": "^", "\u0303": "~", "\u0304": "=", "\u0306": "u", "\u0307": ".",
    "\u0308": '"', "\u030a": "r", "\u030b": "H", "\u030c": "v", "\u0323": "d", "\u0327": "c", "\u0331": "b",
}  # fmt: skip
"""The command for each combining accent."""
_T1_CHARACTERS = "ąĄęĘįĮųŲðÐþÞđĐŋŊ«»„"
"""Characters that LaTeX knows, but not in its default font encoding."""
_SCRIPTS = {"<super>": "textsuperscript", "<sub>": "textsubscript"}
_LIGATURE = re.compile(r"(?<=-)(?=-)|(?<=[!?])(?=`)")
_IF_UNICODE = r"\ifdefined\Umathcode"
"""A condition that holds in XeLaTeX and LuaLaTeX."""


def escape_latex(text: str) -> str:
    """Return LaTeX that shows `text` literally. pdflatex shows the code points of characters that its fonts lack."""
    escaped = "".join(map(_escape_character, unicodedata.normalize("NFC", text)))
    return _LIGATURE.sub("{}", escaped)


def _escape_character(char: str) -> str:
    if char in "%&_#${}":
        return f"\\{char}"
    if char == '"':  # would be a closing quotation mark, or a command of babel
        return r"\texttt{\char34}"
    if char in _TEXT_SYMBOLS:
        return f"\\{_TEXT_SYMBOLS[char]}{{}}"
    if char in _MATH_SYMBOLS:
        return f"${_MATH_SYMBOLS[char]}$"
    if char in _T1_CHARACTERS:
        return rf"{{\fontencoding{{T1}}\selectfont {char}}}"
    if not char.isprintable():
        return " "
    if char.isascii():
        return char

    letter, *accents = list(unicodedata.normalize("NFD", char))
    if letter.isascii() and letter.isalpha() and all(accent in _ACCENTS for accent in accents):
        for accent in accents:
            letter = f"\\{_ACCENTS[accent]}{{{letter}}}"
        return letter
    plain = unicodedata.normalize("NFKC", char)
    if plain == char or _IF_UNICODE in escape_latex(plain):
        return rf"{_IF_UNICODE}{{}}{char}\else{{[U+{ord(char):04X}]}}\fi{{}}"
    if script := _SCRIPTS.get(unicodedata.decomposition(char).split()[0]):
        return f"\\{script}{{{escape_latex(plain)}}}"
    return escape_latex(plain)


def format_latex_table(
    rows: Sequence[Sequence[str]], num_labels: int, note: str, *, bold: Collection[int] = (), wrap: bool = False
) -> str:
    """Return a table and its note, in a box as wide as the line.

    The table uses the rules of booktabs, and shrinks to fit with graphicx, if the document loads these packages.

    Args:
        rows: The headings and the body. Further lines of a cell are set in a smaller font.
        num_labels: Number of columns that are aligned to the left.
        note: Text below the table.
        bold: Indices of the body's rows to emphasise.
        wrap: Whether to wrap the first column, so that the table fits `COLUMN_WIDTH`.
    """
    widths = [max(map(_estimate_cell_width, column)) for column in zip(*rows, strict=True)]
    alignments = ["l"] * num_labels + ["r"] * (len(widths) - num_labels)
    room = max(MIN_NAME_WIDTH, COLUMN_WIDTH - sum(width + COLUMN_GAP for width in widths[1:]))
    is_wrapped = wrap and len(widths) > 1 and widths[0] > room
    if is_wrapped:
        alignments[0] = f"p{{{room:.1f}em}}"

    lines = []
    for index, row in enumerate(rows, start=-1):
        cells = [_format_cell(text, index in bold) for text in row]
        if is_wrapped:
            cells[0] = r"\raggedright " + _emphasise(break_long_words(row[0], room), index in bold)
        line = " & ".join(cells) + r" \\"
        if line.lstrip().startswith(("[", "*")):  # would be read as an argument of the preceding line break
            line = "{}" + line
        lines.append(line)
    source = [
        r"\noindent\begin{minipage}{\linewidth}\centering\footnotesize",
        PLAIN_RULES,
        r"\def\twolines#1#2{\begin{tabular}[t]{@{}r@{}}#1\\[-1pt]\scriptsize#2\\[1pt]\end{tabular}}",
        rf"\setlength{{\tabcolsep}}{{{COLUMN_GAP / 2}em}}",
        rf"\sbox0{{\begin{{tabular}}{{@{{}}{''.join(alignments)}@{{}}}}",
        r"\toprule",
        lines[0],
        r"\midrule",
        *lines[1:],
        r"\bottomrule",
        r"\end{tabular}}",
        r"\ifdefined\resizebox\ifdim\wd0>\linewidth\sbox0{\resizebox{\linewidth}{!}{\usebox0}}\fi\fi",
        r"\smallskip\usebox0\par\smallskip",
        rf"\raggedright\scriptsize {break_long_words(note, COLUMN_WIDTH)}\par",
        r"\end{minipage}",
    ]
    return "\n".join(source) + "\n"


def _format_cell(text: str, is_bold: bool) -> str:
    first, _, second = text.partition("\n")
    cell = _emphasise(escape_latex(first), is_bold)
    if second:
        return rf"\twolines{{{cell}}}{{{escape_latex(second)}}}"
    return cell


def _emphasise(source: str, is_bold: bool) -> str:
    return rf"\textbf{{{source}}}" if is_bold else source


def break_long_words(text: str, width: float) -> str:
    """Escape text, and allow a line break anywhere in the words that are wider than `width` ems."""
    words = []
    for word in unicodedata.normalize("NFC", text).split():
        if _estimate_width(word) > width:
            words.append(r"\allowbreak{}".join(map(escape_latex, word)))
        else:
            words.append(escape_latex(word))
    return " ".join(words)


def _estimate_cell_width(text: str) -> float:
    first, _, second = text.partition("\n")
    return max(_estimate_width(first), 0.85 * _estimate_width(second))  # the second line is smaller, and never bold


def _estimate_width(text: str) -> float:
    """Return an upper estimate of the width of text in bold Computer Modern, in ems."""
    width = 0.0
    for char in unicodedata.normalize("NFKC", text):
        if _escape_character(char).startswith(_IF_UNICODE):
            width += 6.0
        elif char in "MWm%<>" or not char.isascii():
            width += 1.2
        elif char.isupper() or char in "w@&#+=":
            width += 0.9
        elif char in " .,:;[]-fijl":
            width += 0.39
        elif char.isdigit() or char in "acegorstz()":
            width += 0.58
        else:
            width += 0.65
    return width


def format_figure(name: str, caption: str, *, is_wide: bool, directory: str = "") -> str:
    r"""Return a LaTeX figure environment. `directory` leads from the \graphicspath to the image."""
    image = f"{directory}/{name}".removeprefix("/")
    lines = [r"\centering", rf"\includegraphics{{{image}}}", _format_caption(caption), rf"\label{{fig:{name}}}"]
    return _format_float("figure", lines, is_wide)


def format_table(name: str, caption: str, table: str, *, is_wide: bool) -> str:
    """Return a LaTeX table environment around the source of a table."""
    return _format_float("table", [_format_caption(caption), rf"\label{{tab:{name}}}", *table.splitlines()], is_wide)


def _format_caption(caption: str) -> str:
    return rf"\caption{{{escape_latex(caption)}}}"


def _format_float(kind: str, lines: Iterable[str], is_wide: bool) -> str:
    if is_wide:
        kind += "*"
    body = "".join(f"  {line}\n" for line in lines)
    return f"\\begin{{{kind}}}\n{body}\\end{{{kind}}}\n"
