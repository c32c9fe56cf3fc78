"""Tests for the formatting of exceptions raised by user code."""

from pathlib import Path

import pytest

from testbed.node.tasks import format_task_error
from testbed.usercode.errors import UserCodeError
from testbed.usercode.loader import import_file

UNPRINTABLE = """
class Mute(Exception):
    def __str__(self):
        raise RuntimeError
"""


@pytest.mark.parametrize(
    ("text", "line", "expected"),
    [
        ("raise ValueError", 1, "ValueError"),
        ("raise ValueError('a\\n  b')", 1, "ValueError: a b"),
        ("raise ValueError('\\ud800')", 1, "ValueError: \\ud800"),  # a lone surrogate cannot be encoded
        ("raise ValueError('z' * 100_000)", 1, f"ValueError: {'z' * 500}..."),
        (f"{UNPRINTABLE}raise Mute", 5, "Mute"),
    ],
)
def test_error_is_one_short_printable_line(text: str, line: int, expected: str, tmp_path: Path) -> None:
    file = tmp_path / "mine.py"
    file.write_text(text)
    with pytest.raises(UserCodeError) as excinfo:
        import_file(file)
    assert str(excinfo.value) == f"{file}:{line}: importing the file failed with {expected}"


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("async def f(): ...\nc = f()\nc.close()\nc.shape", 'add "await" before the call'),
        ("class Message: ...\n1 + Message()", 'use its ".vector"'),
        ("'text'.uper()", 'did you mean "upper"?'),
        ("[1.5].nbytes", "use a NumPy array"),
        ("async def f(): await None\nf().send(None)", 'remove the "await"'),
    ],
)
def test_common_mistakes_get_hints(text: str, hint: str, tmp_path: Path) -> None:
    file = tmp_path / "mine.py"
    file.write_text(text)
    with pytest.raises(UserCodeError) as excinfo:
        import_file(file)
    assert str(excinfo.value).endswith(f"; {hint}")


def test_failure_reason_points_to_user_code(tmp_path: Path) -> None:
    """The exception is raised inside a testbed function that the user's code calls."""
    file = tmp_path / "mine.py"
    file.write_text(
        "from testbed.spec.parsing.units import DURATION, parse_quantity\n"
        "\ndef f():\n    parse_quantity('20', DURATION)\n"
    )
    with pytest.raises(ValueError, match="no unit") as excinfo:
        import_file(file).f()
    assert excinfo.tb is not None
    error = excinfo.value.with_traceback(excinfo.tb.tb_next)  # drop this test's frame
    assert format_task_error(error).endswith(" (mine.py:4)")
