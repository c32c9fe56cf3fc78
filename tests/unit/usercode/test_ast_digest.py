"""Tests for syntax tree digests."""

import hashlib

import pytest

from testbed.usercode.ast_digest import hash_code

CODE = '''"""Averages."""
RATE = 0.1


def mean(values, weights=None):
    """Return the mean."""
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
        ("Return the mean.", "Average the values."),
        ("total = sum(values)", "total = (\n        sum( values )\n    )"),
        ("0.1", "1e-1"),
        ("    pass", '    """Nothing yet."""'),
        ("\n\n\n", "\n"),
    ],
)
def test_ignores_comments_docstrings_and_formatting(old: str, new: str) -> None:
    assert old in CODE
    assert hash_code(CODE.replace(old, new).encode()) == hash_code(CODE.encode())


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("0.1", "0.2"), ("0.1", "'0.1'"), ("total / len", "total // len"), ("weights=None", "weights=()"),
        ("return total", "return -total"), ("sum(values)", "sum(weights)"), ("    total", "    if values: total"),
    ],
)  # fmt: skip
def test_detects_semantic_changes(old: str, new: str) -> None:
    assert hash_code(CODE.replace(old, new).encode()) != hash_code(CODE.encode())


def test_detects_block_structure() -> None:
    assert hash_code(b"if a:\n    b()\n    c()\n") != hash_code(b"if a:\n    b()\nc()\n")
    assert hash_code(b"if a:\n    b()\nelse:\n    c()\n") != hash_code(b"if a:\n    b()\n    c()\n")


def test_hashes_invalid_python_as_bytes() -> None:
    assert hash_code(b"an idea") != hash_code(b"an  idea")
    assert hash_code(b"x = '\\d'  # an odd escape") == hash_code(b"x = '\\d'")


def test_imports_have_the_same_digest_on_every_python() -> None:
    plain = ["Import", "names 1", "alias", "name 'a'"]
    selective = ["ImportFrom", "module 'b'", "names 1", "alias", "name 'c'", "level 0"]
    tree = "\n".join(["Module", "body 2", *plain, *selective])
    assert hash_code(b"import a\nfrom b import c\n") == hashlib.sha256(tree.encode()).hexdigest()[:16]


def test_lazy_import_is_an_edit() -> None:
    assert hash_code(b"lazy import a") != hash_code(b"import a")
