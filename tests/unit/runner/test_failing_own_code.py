"""What is said about an error in a file of the user's, whatever its own text is like."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.node.tasks import reason
from testbed.spec.user_code import CannotUse, module_of_file

MUTE = """
class Mute(Exception):
    def __str__(self):
        raise RuntimeError
"""


@pytest.mark.parametrize(
    ("text", "line", "said"),
    [
        ("raise ValueError", 1, "ValueError"),
        ("raise ValueError('a\\n  b')", 1, "ValueError: a b"),
        ("raise ValueError('\\ud800')", 1, "ValueError: \\ud800"),  # which no terminal can print
        ("raise ValueError('z' * 100_000)", 1, f"ValueError: {'z' * 500}..."),
        (f"{MUTE}raise Mute", 5, "Mute"),
    ],
)
def test_an_error_is_one_short_line_that_can_be_printed(text: str, line: int, said: str, tmp_path: Path) -> None:
    file = tmp_path / "mine.py"
    file.write_text(text)
    with pytest.raises(CannotUse) as fault:
        module_of_file(file)
    assert str(fault.value) == f"{file}:{line}: importing the file fails with {said}; correct it"


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("async def f(): ...\nc = f()\nc.close()\nc.shape", 'write "await" before the call'),
        ("class Message: ...\n1 + Message()", 'use its ".vector"'),
        ("'text'.uper()", 'did you mean "upper"?'),
        ("[1.5].nbytes", "use a NumPy array"),
        ("async def f(): await None\nf().send(None)", 'leave out the "await"'),
    ],
)
def test_a_usual_mistake_has_a_remedy(text: str, remedy: str, tmp_path: Path) -> None:
    file = tmp_path / "mine.py"
    file.write_text(text)
    with pytest.raises(CannotUse) as fault:
        module_of_file(file)
    assert str(fault.value).endswith(f"; {remedy}")


def test_a_failed_run_names_the_line_of_the_algorithm(tmp_path: Path) -> None:
    """The error itself is raised by the project's code, which the algorithm has called."""
    file = tmp_path / "mine.py"
    file.write_text("from testbed.spec.parsing.units import DURATION, parse\n\ndef f():\n    parse('20', DURATION)\n")
    with pytest.raises(ValueError, match="no unit") as fault:
        module_of_file(file).f()
    assert fault.tb is not None
    below = fault.value.with_traceback(fault.tb.tb_next)  # without this test's own frame
    assert reason(below).endswith(" (mine.py:4)")
