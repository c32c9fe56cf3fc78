"""Tables as editors, programs and spreadsheets of several countries save them."""

import zipfile
from decimal import Decimal
from pathlib import Path

import pytest

from testbed.spec.parsing.csv_header import Heading, heading
from testbed.spec.parsing.csv_table import Table, read_table
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.units import DURATION, RATE

PLAIN = "time_s,mbit_per_s\n0,12\n1.5,3.25\n"
CELLS = [("time_s", "mbit_per_s"), ("0", "12"), ("1.5", "3.25")]


def table(folder: Path, content: str | bytes) -> Table:
    path = folder / "mine.csv"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return read_table(path)


def refusal(folder: Path, content: str | bytes) -> str:
    with pytest.raises(SpecError) as refused:
        assert table(folder, content).body is None
    return str(refused.value).replace(f"{folder}/", "")


@pytest.mark.parametrize(
    "content",
    [
        PLAIN,
        PLAIN.encode("utf-8-sig"),
        PLAIN.encode("utf-16"),
        PLAIN.encode("utf-16-le"),
        PLAIN.encode("utf-16-be"),
        PLAIN.encode("utf-32"),
        PLAIN.replace("\n", "\r\n"),
        PLAIN.replace("\n", "\r"),
        PLAIN.replace(",", ";"),
        PLAIN.replace(",", "\t"),
        PLAIN.replace(",", "   "),
        PLAIN.replace(",", " , "),
        PLAIN.replace("\n", ",\n"),
        '"time_s","mbit_per_s"\n"0","12"\n"1.5","3.25"\n',
        f"\n,\n{PLAIN}\n,\n,,\n",
        f"sep=;\n{PLAIN.replace(',', ';')}",
        f'# by us, "on a Monday\n{PLAIN}\n# and no more',
        f'"# by us, on a Monday",\n{PLAIN}',
        b"# in M\xfcnchen\n" + PLAIN.encode(),
        PLAIN + "\x1a",
    ],
)
def test_one_table_in_many_forms(tmp_path: Path, content: str | bytes) -> None:
    found = table(tmp_path, content)
    assert [row.cells for row in found.rows] == CELLS
    assert found.number("3.25") == Decimal("3.25")


def test_lines_are_counted_as_an_editor_does(tmp_path: Path) -> None:
    found = table(tmp_path, '# mine\n\na,b\n"New\nYork",1\n# old,2\nrome,3\n')
    assert [(row.line, row.cells) for row in found.rows] == [
        (3, ("a", "b")),
        (4, ("New York", "1")),
        (7, ("rome", "3")),
    ]


@pytest.mark.parametrize(
    ("others", "cell", "number"),
    [
        ("a;b\n0;1", "12", "12"),
        ("a;b\n0;1", "-1,5", "-1.5"),
        ("a;b\n0;1", "\u22121.5e-3", "-0.0015"),
        ("a;b\n0;1", "1.234,5", "1234.5"),
        ("a;b\n0;1", "1,234.5", "1234.5"),
        ("a;b\n0;1", "1.234.567", "1234567"),
        ("a;b\n0;1", "1 234,5", "1234.5"),
        ("a;b\n0;1", "1'234.5", "1234.5"),
        ("a;b\n0;1", "0,041", "0.041"),  # no group of thousands begins with a nought
        ("a;b\n0;2,5", "1,234", "1.234"),
        ("a;b\n0;2,5", "1.234", "1234"),
        ("a;b\n0;2.5", "1,234", "1234"),
        ("a,b\n0,1", "1.234", "1.234"),  # where commas separate cells, none is left for numbers
        ("seconds\n1", "1.234", "1.234"),
    ],
)
def test_a_number_is_read_as_the_others_of_its_table(tmp_path: Path, others: str, cell: str, number: str) -> None:
    assert table(tmp_path, others).number(cell) == Decimal(number)


@pytest.mark.parametrize(
    ("others", "cell", "fault"),
    [
        ("a;b\n0;1", "1.234", '"1.234" may be 1234 or 1.234; write 1234, or 1.2340.'),
        ("a,b\n0,1", "1,234", '"1,234" may be 1234 or 1.234; write 1234, or 1.2340.'),
        ("a,b\n0,1", "1,23,456", '"1,23,456" is not a number.'),
        ("a,b\n0,1", "nan", '"nan" is not a number.'),
        ("a,b\n0,1", "1_000", '"1_000" is not a number.'),
        ("a,b\n0,1", "5-Jan", '"5-Jan" is not a number.'),
        ("a,b\n0,1", "", "a cell that needs a number is empty; write one."),
    ],
)
def test_what_may_be_two_numbers_or_none_is_refused(tmp_path: Path, others: str, cell: str, fault: str) -> None:
    with pytest.raises(ValueError) as refused:
        table(tmp_path, others).number(cell)
    assert str(refused.value) == fault


@pytest.mark.parametrize(
    "error", ["#N/A", "#DIV/0!", "#NAME?", "#NV", "#WERT!", "#¡REF!", "#\u041d/\u0414", "###", "Err:502"]
)
@pytest.mark.parametrize("place", ["{},3", "3,{}", '"{}",3'])
def test_an_error_of_a_spreadsheet_is_no_comment(tmp_path: Path, error: str, place: str) -> None:
    found = refusal(tmp_path, f"{PLAIN}{place.format(error)}\n")
    assert found == f'mine.csv:4: has "{error}", a spreadsheet error; correct its formula, or remove the row.'


def archive(folder: Path, entry: str) -> bytes:
    with zipfile.ZipFile(folder / "any.zip", "w") as packed:
        packed.writestr(entry, "x")
    return (folder / "any.zip").read_bytes()


def test_what_is_no_text_is_named(tmp_path: Path) -> None:
    for content, told in [
        (archive(tmp_path, "xl/workbook.xml"), 'is an Excel workbook; open it in the program that made it, and'),
        (archive(tmp_path, "content.xml"), "is an OpenDocument file; open it"),
        (archive(tmp_path, "steps.csv"), "is a ZIP archive; unpack it."),
        (b"\xd0\xcf\x11\xe0\xa1\xb1", "is an Excel workbook in the old format; open it"),
        (b"%PDF-1.7\n", "is a PDF; copy its table into a spreadsheet, and save that as CSV."),
        (b"\n<!DOCTYPE html>\n<table>", "is a web page or XML, despite its name; open it"),
        (b"a,b\n\0\1", "is not a text file; save the table as CSV."),
    ]:  # fmt: skip
        assert refusal(tmp_path, content).startswith(f"mine.csv: {told}")


def test_what_could_be_misread_is_refused_with_its_line(tmp_path: Path) -> None:
    assert refusal(tmp_path, "a,b\nM\u00fcnchen,1\n".encode("latin-1")) == (
        'mine.csv:2: has "M?nchen", in an unknown encoding; save the file as UTF-8 (in Excel: "CSV UTF-8").'
    )
    assert refusal(tmp_path, 'a,b\n1,2\n"3,4\n5,6\n').startswith("mine.csv:3: has an unclosed quotation mark")
    assert refusal(tmp_path, "a,b\n1,5,3\n").startswith(
        "mine.csv:2: has 3 values for the 2 columns of the header on line 1"
    )


@pytest.mark.parametrize(
    ("cell", "name", "unit"),
    [
        ("rtt_ms", "rtt", "ms"),
        ("RTT (ms)", "rtt", "ms"),
        ("RTT\uff08ms\uff09", "rtt", "ms"),
        ("One way in ms", "one way", "ms"),
        ("ONE_WAY_MS", "one way", "ms"),
        ("mbit_per_s", "", "Mbit/s"),
        ("Mbit Per S", "", "Mbit/s"),
        ("bandwidth_mbps", "bandwidth", "Mbit/s"),
        ("speed_mbit_s", "speed", "Mbit/s"),
        ("Throughput (Mbits/sec)", "throughput", "Mbit/s"),
        ("bytes_per_second", "", "B/s"),
        ("Transfer (Mbit)", "transfer", "Mbit"),
        ("Rate, Mb/s", "rate", "Mbit/s"),
        ("rate_MBps", "rate", "MB/s"),
        ("Rate (KB/s)", "rate", "KB/s"),  # of 1000 bytes, or of 1024
        ("rtt_min", "rtt min", ""),  # of ping's least, mean and largest
        ("time in min", "time", "min"),
        ("paris", "paris", ""),
    ],
)
def test_what_stands_above_a_column(cell: str, name: str, unit: str) -> None:
    assert heading(cell) == Heading(name, unit)


def test_a_cell_may_have_a_unit_of_its_own(tmp_path: Path) -> None:
    found = table(tmp_path, "a;b\n1,5;2")
    assert found.quantity("1,5", "ms", DURATION) == 0.0015
    assert found.quantity("1,5 s", "", DURATION) == 1.5
    assert found.quantity("12Mbit/s", "kbit/s", RATE) == 12e6
    with pytest.raises(ValueError, match=r"1\.5 has no unit, .* like \"\(ms\)\""):
        found.quantity("1,5", "", DURATION)
