"""Text file reading with encoding and format detection.

UTF-8, UTF-16 and UTF-32 are detected from the content. Legacy encodings cannot be identified reliably, so their
non-ASCII bytes become lone surrogates, which parsers reject in data and ignore in comments.
"""

from __future__ import annotations

import codecs
import io
import re
import unicodedata
import zipfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from testbed.spec.parsing.diagnostics import Diagnostic, SpecError

MAX_FILE_BYTES = 100_000_000
MAX_REPEATED_ERRORS = 3
"""Maximum number of errors of one kind that are listed individually."""
_VALUES = re.compile(r'"[^"]*"|[-+]?\d[\d.,]*')
_CSV_HINT = 'export it as "CSV UTF-8"'
_MAGIC_BYTES = {
    b"\xd0\xcf\x11\xe0": ("a legacy Excel workbook", _CSV_HINT),
    b"%PDF": ("a PDF", "copy the table into a spreadsheet and export it as CSV"),
    b"{\\rtf": ("an RTF document", "save it as plain text"),
    b"\x1f\x8b": ("gzip data", "decompress it with gunzip"),
    b"PAR1": ("a Parquet file", "convert it to CSV, e.g. with DataFrame.to_csv(index=False)"),
    b"version https://git-lfs": ("a Git LFS pointer", "run `git lfs pull`"),
}
"""Format description and conversion hint for each file signature."""
_ZIP_FORMATS = {
    "xl/": "an Excel workbook",
    "Index/": "an Apple Numbers document",
    "content.xml": "an OpenDocument file",
    "word/": "a Word document",
}
"""ZIP-based formats, keyed by the prefix of a characteristic archive member."""
_MARKUP = ("<!doctype", "<html", "<table", "<?xml", "<head", "<body", "<meta")
_ZERO_WIDTH = dict.fromkeys(map(ord, "\ufeff\u200b\u200c\u200d\u200e\u200f\u2060"))
_SPACES = dict.fromkeys(map(ord, "\xa0\u2007\u2009\u202f\u3000"), " ")


def file_error(path: Path | str, line: int | None, message: str) -> SpecError:
    """Build a `SpecError` for a file or for one of its lines."""
    return SpecError([Diagnostic(str(path), line, (), message)])


def raise_line_errors(path: Path, errors: Iterable[tuple[int, str]]) -> None:
    """Raise `SpecError` unless `errors`, given as (line, message), is empty. Line 0 stands for the entire file.

    Messages that differ only in their numbers and quoted values are reported once if there are many.
    """
    groups: dict[str, list[tuple[int, str]]] = {}
    for line, message in errors:
        groups.setdefault(_VALUES.sub("", message), []).append((line, message))
    summary = []
    for group in groups.values():
        if len(group) > MAX_REPEATED_ERRORS:
            (line, message), last = group[0], group[-1][0]
            extent = f", up to line {last}" if last > line else ""
            group = [(line, f"{message} There are {len(group) - 1:,} more errors of this kind{extent}.")]
        summary += group
    if summary:
        raise SpecError(Diagnostic(str(path), line or None, (), message) for line, message in sorted(summary))


def read_text(path: Path, hint: str = "") -> str:
    """Read a text file, normalised to NFC with LF line endings and no zero-width characters.

    Raises:
        SpecError: If the file is unreadable, too large or not plain text. In the last case, a non-empty `hint`
            replaces the default advice on converting the file to CSV.
    """
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise file_error(path, None, f"file exceeds the size limit of {MAX_FILE_BYTES // 1_000_000} MB.")
        data = path.read_bytes()
    except OSError as error:
        raise file_error(path, None, f"cannot read file: {error.strerror or error}.") from None
    return decode_text(path, data, hint)


def decode_text(path: Path, data: bytes, hint: str = "") -> str:
    """Decode the content of the file at `path`; see `read_text`."""
    text = decode_verbatim(path, data, hint)
    if "\0" in text:
        raise file_error(path, None, f"expected plain text, got binary data; {hint or _CSV_HINT}.")
    text = text.translate(_ZERO_WIDTH | _SPACES).removesuffix("\x1a")  # DOS end-of-file marker
    if text.lstrip()[:20].lower().startswith(_MARKUP):
        raise file_error(path, None, f"expected plain text, got HTML or XML; {hint or _CSV_HINT}.")
    return unicodedata.normalize("NFC", io.StringIO(text, newline=None).read())


def decode_verbatim(path: Path, data: bytes, hint: str = "") -> str:
    """Decode the content of a file, and remove only its byte order mark. See `read_text` for errors."""
    if detected := _detect_format(data):
        raise file_error(path, None, f"expected plain text, got {detected[0]}; {hint or detected[1]}.")
    if (text := _decode(data)) is None:
        raise file_error(path, None, f"expected plain text, got binary data; {hint or _CSV_HINT}.")
    return text


def _detect_format(data: bytes) -> tuple[str, str] | None:
    """Return the description and conversion hint of a recognised non-text format, or None."""
    if not data.startswith(b"PK\x03\x04"):
        return next((entry for magic, entry in _MAGIC_BYTES.items() if data.startswith(magic)), None)
    with suppress(zipfile.BadZipFile), zipfile.ZipFile(io.BytesIO(data)) as archive:
        for prefix, description in _ZIP_FORMATS.items():
            if any(name.startswith(prefix) for name in archive.namelist()):
                return description, _CSV_HINT
    return "a ZIP archive", "extract it first"


def _decode(data: bytes) -> str | None:
    """Decode `data`, or return None if it is invalid in the detected encoding."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        encoding = "utf-32"
    elif data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    elif b"\0" in data[:2]:  # assumes that the first character is ASCII
        encoding = "utf-16-be" if data[0] == 0 else "utf-16-le"
    else:
        return data.decode("utf-8-sig", errors="surrogateescape")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError:
        return None
