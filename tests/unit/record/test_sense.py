"""What changes a digest of code, and what does not."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.record.provenance.ast_digest import code_digest, combined_digest

CODE = '''"""Averages."""
RATE = 0.1


def mean(values, weights=None):
    """Of all values."""
    total = sum(values)  # plain
    return total / len(values)


class Empty:
    pass
'''


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("# plain", "# as in the paper"),
        ('"""Averages."""', "# nothing"),
        ("Of all values.", "Of some."),
        ("total = sum(values)", "total = (\n        sum( values )\n    )"),
        ("0.1", "1e-1"),
        ("    pass", '    """Nothing yet."""'),
        ("\n\n\n", "\n"),
    ],
)
def test_comments_docstrings_and_formatting_change_nothing(old: str, new: str) -> None:
    assert old in CODE
    assert code_digest(CODE.replace(old, new).encode()) == code_digest(CODE.encode())


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("0.1", "0.2"), ("0.1", "'0.1'"), ("total / len", "total // len"), ("weights=None", "weights=()"),
        ("return total", "return -total"), ("sum(values)", "sum(weights)"), ("    total", "    if values: total"),
    ],
)  # fmt: skip
def test_what_code_does_changes_it(old: str, new: str) -> None:
    assert code_digest(CODE.replace(old, new).encode()) != code_digest(CODE.encode())


def test_what_stands_in_a_branch_is_told_from_what_follows_it() -> None:
    assert code_digest(b"if a:\n    b()\n    c()\n") != code_digest(b"if a:\n    b()\nc()\n")
    assert code_digest(b"if a:\n    b()\nelse:\n    c()\n") != code_digest(b"if a:\n    b()\n    c()\n")


def test_what_is_no_python_counts_letter_by_letter() -> None:
    assert code_digest(b"an idea") != code_digest(b"an  idea")
    assert code_digest(b"x = '\\d'  # an odd escape") == code_digest(b"x = '\\d'")


def test_many_files_count_with_their_names(tmp_path: Path) -> None:
    def written(place: str, **texts: str) -> str:
        for name, text in texts.items():
            (tmp_path / place).mkdir(exist_ok=True)
            (tmp_path / place / f"{name}.py").write_text(text)
        return combined_digest((tmp_path / place).glob("*.py"))

    first = written("first", a="x = 1", b="y = 2")
    assert written("second", a="x = 1  # one", b="y = 2") == first
    assert written("third", a="y = 2", b="x = 1") != first
