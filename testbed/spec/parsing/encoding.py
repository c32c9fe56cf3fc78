"""Read text files from editors, programs and spreadsheets, whatever their encoding.

UTF-8 and UTF-16 are recognised by their bytes. Any other encoding could be one of dozens, so its letters are kept as
lone surrogates: readers reject them where they matter, and ignore them in comments.
"""

from __future__ import annotations

import codecs
import io
import unicodedata
import zipfile
from pathlib import Path

from testbed.spec.parsing.diagnostics import Fault, SpecError

LARGEST = 100_000_000
"""bytes."""
_AS_CSV = 'open it in the program that made it, and save it as "CSV UTF-8"'
_BEGINNINGS = {
    b"\xd0\xcf\x11\xe0": f"is an Excel workbook in the old format; {_AS_CSV}.",
    b"%PDF": "is a PDF; copy its table into a spreadsheet, and save that as CSV.",
    b"{\\rtf": "is an RTF document; save it as plain text.",
    b"\x1f\x8b": "is compressed with gzip; decompress it with gunzip.",
    b"PAR1": "is a Parquet file; write it as CSV, in pandas with to_csv(index=False).",
    b"version https://git-lfs": "is a Git LFS pointer instead of the file; fetch the file with `git lfs pull`.",
}
_ZIPPED = {
    "xl/": f"is an Excel workbook; {_AS_CSV}.",
    "Index/": f"is an Apple Numbers document; {_AS_CSV}.",
    "content.xml": f"is an OpenDocument file; {_AS_CSV}.",
    "word/": f"is a Word document; {_AS_CSV}.",
}
"""File formats by the beginning of an entry in their ZIP archive."""
_MARKUP = ("<!doctype", "<html", "<table", "<?xml", "<head", "<body", "<meta")
_INVISIBLE = dict.fromkeys(map(ord, "\ufeff\u200b\u200c\u200d\u200e\u200f\u2060"))
_SPACES = dict.fromkeys(map(ord, "\xa0\u2007\u2009\u202f\u3000"), " ")


def refused(path: Path, line: int | None, message: str) -> SpecError:
    """A SpecError about a file, or about one line of it."""
    return SpecError([Fault(str(path), line, (), message)])


def read_text(path: Path) -> str:
    """The text with LF line ends, composed letters and no invisible characters; SpecError if the file is not text."""
    try:
        if path.stat().st_size > LARGEST:
            raise refused(path, None, f"is larger than {LARGEST // 1_000_000} MB; shorten it.")
        data = path.read_bytes()
    except OSError as error:
        raise refused(path, None, f"cannot be read: {error.strerror or error}.") from None
    if fault := _not_text(data):
        raise refused(path, None, fault)
    text = _decoded(data)
    if text is None or "\0" in text:
        raise refused(path, None, "is not a text file; save the table as CSV.")
    text = text.translate(_INVISIBLE | _SPACES).removesuffix("\x1a")  # the end-of-file mark of DOS
    if text.lstrip()[:20].lower().startswith(_MARKUP):
        raise refused(path, None, f"is a web page or XML, despite its name; {_AS_CSV}.")
    return unicodedata.normalize("NFC", io.StringIO(text, newline=None).read())


def _not_text(data: bytes) -> str:
    """What the file is, and the remedy, if its first bytes identify it as a format other than text."""
    for beginning, what in _BEGINNINGS.items():
        if data.startswith(beginning):
            return what
    if not data.startswith(b"PK\x03\x04"):
        return ""
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            names = archive.namelist()
    except zipfile.BadZipFile:
        names = []
    return next(
        (what for entry, what in _ZIPPED.items() if any(name.startswith(entry) for name in names)),
        "is a ZIP archive; unpack it.",
    )


def _decoded(data: bytes) -> str | None:
    """The decoded text, or None if the bytes are not text."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        encoding = "utf-32"
    elif data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    elif b"\0" in data[:2]:  # files begin with an ASCII character
        encoding = "utf-16-be" if data[0] == 0 else "utf-16-le"
    else:
        return data.decode("utf-8-sig", errors="surrogateescape")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError:
        return None
