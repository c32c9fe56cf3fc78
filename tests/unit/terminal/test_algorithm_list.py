"""Tests for the output of `testbed algorithms`."""

import json
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console, RenderableType

from testbed.node.algorithm_info import HyperparameterInfo, describe_algorithms
from testbed.node.algorithm_loader import AlgorithmLoadError, list_algorithm_names
from testbed.terminal.algorithm_list import format_json, render_algorithms, render_details
from testbed.terminal.console import show

pytestmark = pytest.mark.exhaustive

SOURCE = '''\
"""Odd sums.

Author: "A paper", 2020. A first line of some length, which is
reflowed.

    worker:  w = w - lr * g
      more:  and so on
"""

from dataclasses import dataclass, field
from typing import Annotated, Literal

from annotated_types import Ge, Interval, Len

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Base:
    must: int
    """has no default,
    so it has to be given."""


@dataclass(frozen=True)
class Hyper(Base):
    share: Annotated[float, Interval(gt=0, le=1)] = 0.5
    """a share."""
    groups: Annotated[tuple[int, ...], Len(1)] = (1, 2)
    kind: Literal["a", "b"] | None = None
    """which of them."""
    steps: Annotated[int, Ge(1)] | None = 3
    names: dict[str, float] = field(default_factory=dict)
    hidden: int = field(default=1, init=False)
    """cannot be set."""


class Odd(Algorithm[Hyper]):
    """Adds what is odd.

    And more.
    """

    Hyper = Hyper
    roles = ("monitor",)
    reference = "Author, A paper, 2020"

    async def monitor(self, node: Node) -> None:
        pass

    async def worker(self, node: Node) -> None:
        pass
'''


@pytest.fixture
def custom_file(tmp_path: Path) -> str:
    (tmp_path / "odd.py").write_text(SOURCE)
    return str(tmp_path / "odd.py")


def render_lines(listing: RenderableType, width: int) -> list[str]:
    stream = StringIO()
    Console(file=stream, width=width).print(listing, highlight=False)
    return [line.rstrip() for line in stream.getvalue().splitlines()]


def test_description_is_extracted_from_source(custom_file: str) -> None:
    info = describe_algorithms([custom_file])[-1]
    assert (info.name, info.summary, info.roles) == (custom_file, "Adds what is odd.", ("monitor", "worker"))
    assert (info.reference, info.family, info.status) == ("Author, A paper, 2020", "", "")
    assert info.hparams == (
        HyperparameterInfo("must", "int", None, True, (), "has no default, so it has to be given."),
        HyperparameterInfo("share", "float", 0.5, False, ("> 0", "<= 1"), "a share."),
        HyperparameterInfo("groups", "tuple[int, ...]", [1, 2], False, ("length >= 1",), ""),
        HyperparameterInfo("kind", '"a" | "b" | null', None, False, (), "which of them."),
        HyperparameterInfo("steps", "int | null", 3, False, (">= 1",), ""),
        HyperparameterInfo("names", "dict[str, float]", {}, False, (), ""),
    )


def test_lists_builtin_algorithms_before_files(custom_file: str) -> None:
    assert [info.name for info in describe_algorithms([])] == list_algorithm_names()
    assert [info.name for info in describe_algorithms([custom_file])] == [*list_algorithm_names(), custom_file]
    assert [info.name for info in describe_algorithms(["ssgd", custom_file])] == ["ssgd", custom_file]


def test_builtin_algorithms_are_fully_documented() -> None:
    for info in describe_algorithms([]):
        assert info.summary and info.reference and info.text and "worker" in info.roles
        assert info.status in ("faithful", "reconstructed"), info.name
        assert all(setting.description and not setting.required for setting in info.hparams), info.name


def test_json_output(custom_file: str) -> None:
    infos = describe_algorithms(["ssgd", custom_file])
    assert [info["name"] for info in json.loads(format_json(infos))] == ["ssgd", custom_file]
    assert json.loads(format_json(infos))[1]["settings"][1] == {
        "name": "share", "type": "float", "default": 0.5, "required": False, "limits": ["> 0", "<= 1"],
        "explanation": "a share.",
    }  # fmt: skip


@pytest.mark.parametrize("width", [80, 200])
def test_output_is_complete_at_any_width(custom_file: str, width: int) -> None:
    lines = render_lines(render_details(describe_algorithms([custom_file])), width)
    assert max(map(len, lines)) <= width
    text = " ".join(" ".join(lines).split())
    for info in describe_algorithms([custom_file]):
        assert info.name in "".join(map(str.strip, lines))  # a path may be longer than a line
        for field in (info.summary, info.reference, *(s.name for s in info.hparams)):
            assert field in text
    assert "    share = 0.5" in text or any(line.startswith("    share = 0.5 ") for line in lines)
    assert any(line.lstrip().startswith("must ") and "int, required" in line for line in lines)


def test_reflows_prose_but_not_equations(custom_file: str) -> None:
    lines = render_lines(render_details(describe_algorithms([custom_file])), 200)
    assert '  Author: "A paper", 2020. A first line of some length, which is reflowed.' in lines
    index = lines.index("      worker:  w = w - lr * g")
    assert lines[index + 1] == "        more:  and so on"
    assert "A first line" not in "\n".join(render_lines(render_algorithms(describe_algorithms([custom_file])), 200))


def test_prints_plain_text_without_terminal(custom_file: str, capsys: pytest.CaptureFixture[str]) -> None:
    show(render_algorithms(describe_algorithms([custom_file])))
    text = capsys.readouterr().out
    assert "\x1b" not in text
    assert all(line == line.rstrip() for line in text.splitlines())
    assert "share = 0.5" in text


def test_suggests_similar_name() -> None:
    with pytest.raises(AlgorithmLoadError, match='"fedavgg" is not an algorithm; did you mean "fedavg"'):
        describe_algorithms(["fedavgg"])


def test_lists_one_line_each_with_core_algorithms_first() -> None:
    lines = render_lines(render_algorithms(describe_algorithms([])), 80)
    rows = lines[: lines.index("")]
    assert sorted(row[2:].split()[0] for row in rows) == list_algorithm_names()
    assert [row.split()[1] for row in rows[:5]] == ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd"]
    assert [row[0] for row in rows] == ["*"] * 5 + [" "] * (len(rows) - 5)


def test_keeps_lists(tmp_path: Path) -> None:
    (tmp_path / "odd.py").write_text(SOURCE.replace("Odd sums.", "Odd sums.\n\nSteps:\n* one\n  more\n* two"))
    lines = render_lines(render_details(describe_algorithms([str(tmp_path / "odd.py")])[-1:]), 80)
    assert lines[lines.index("  Steps:") :][:3] == ["  Steps:", "  * one more", "  * two"]
