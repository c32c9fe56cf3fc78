"""Tests for the recognition of shell syntax in `run`."""

import shlex

import pytest

from testbed.spec.run import ProgramSpec


@pytest.mark.parametrize(
    "line",
    [
        "a; b", "a | b", "a && b", "a & b", "a &", "a >log 2>&1", "a <in", "SEED=1 a", "a $RANK", 'a "$HOME/x"',
        "a `b`", "a $(b)", "a *.csv", "a ~/x", "(a)", "exec a", "a\nb", "a \\\n --b", "python -c 'b' | c",
    ],
)  # fmt: skip
def test_starts_shell(line):
    assert ProgramSpec(line).command == ["sh", "-c", line]


@pytest.mark.parametrize(
    "line",
    [
        "a --lr=0.1 {rank}", "a 'b; $c | d'", 'a "b; c > d"', r"a b\;", r'a "\$b"', "a http://b/?c=1&d=2", "a (1,2)",
        'sh -c "for i in 1 2; do echo $i; done"', "a\n  --b 1\n", "a 5$", shlex.join(["a", "it's $b;", "*"]),
    ],
)  # fmt: skip
def test_executes_directly(line):
    assert ProgramSpec(line).command == shlex.split(line)


def test_operators_separate_words():
    assert ProgramSpec("python a.py;python 'b c.py'>log").argv == [
        "python",
        "a.py",
        ";",
        "python",
        "b c.py",
        ">",
        "log",
    ]
