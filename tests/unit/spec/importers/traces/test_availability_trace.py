"""Tests for availability traces without recognised headings, states or times, and for their hints."""

import json
from math import inf
from pathlib import Path

import pytest
import yaml
from pydantic import ValidationError

from testbed.spec.parsing.traces import Outages
from testbed.spec.sections.failures import TraceSection
from tests.support.measurement_files import fill_hint

TWO = {"a": ((10, 30),), "b": ((20, inf),)}
ONE = {"": ((20, 40),)}


def load(root: Path, text: str, *keys: str) -> dict[str, Outages]:
    (root / "log").write_text(text)
    section = yaml.safe_load("\n".join(["trace: log", *keys]))
    return TraceSection.model_validate(section, context=root).trace.machines


def make_events(down: str, up: str) -> str:
    return f"time,node,event\n10,a,{down}\n20,b,{down}\n30,a,{up}\n"


@pytest.mark.parametrize(
    ("text", "machines"),
    [
        ("0,join,a\n0,join,b\n10,leave,a\n20,leave,b\n30,join,a\n", TWO),
        (make_events("fault_start", "fault_end"), TWO),
        (make_events("OutageBegin", "OutageResolved"), TWO),
        (make_events("session-end", "session-start"), TWO),
        ('{"about": {"interval_ms": 10000}, "samples": [1, 1, 0, 0, 1]}', ONE),
        (
            json.dumps({
                "a": {"active": [0, 30], "inactive": [10, 50], "finish_time": 60},
                "b": {"active": [5], "inactive": [], "finish_time": 60},
                "c": {"active": [], "inactive": [], "finish_time": 60},
            }),
            {"a": ((10, 30), (50, inf)), "b": ((0, 5),), "c": ((0, inf),)},
        ),
        ('{"a": {"active": [0], "inactive": [50000]}}', {"a": ((50_000, inf),)}),
        ('{"a": {"active": [1700000000000], "inactive": [1700000090000]}}', {"a": ((90, inf),)}),
        ("time,state,load\n20,down,0.1\n20,down,0.2\n40,up,0.5\n", ONE),
        ("time,w2,remark\n20,0,power\n40,1,repair\n", {"w2": ONE[""]}),
        ("time,state,reason\n20,down,power\n40,up,repair\n", ONE),
    ],
)  # fmt: skip
def test_layouts(tmp_path: Path, text: str, machines: dict[str, Outages]) -> None:
    assert load(tmp_path, text) == machines


@pytest.mark.parametrize(
    ("text", "answers", "machines"),
    [
        ("10000,remove,a\n20000,remove,b\n30000,add,a\n", ["ms"], TWO),
        ("time,box,state\n0,a,up\n0,b,up\n10,a,down\n20,b,down\n30,a,up\n", ["box"], TWO),
        ("10,a,eu,down\n20,b,us,down\n30,a,eu,up\n", ["2"], TWO),
        ("0,0,1\n0,1,1\n10,0,0\n20,1,0\n30,0,1\n", ["1", "2", "3"], {"0": TWO["a"], "1": TWO["b"]}),
        (make_events("NotReady", "Ready"), ["down", "up"], TWO),
        (make_events("start", "end"), ["up", "down"], TWO),
        ("up\nup\ndown\ndown\nup\n", ["10 s"], ONE),
        ("[true, true, false, false, true]", ["10 s"], ONE),
        ("host,up\na,1\nb,1\na,0\nb,1\na,0\nb,0\na,1\n", ["10 s"], TWO),
        ("date,host,state\n45717,a,up\n45718,a,down\n45720,a,up\n", [], {"a": ((86_400, 259_200),)}),
    ],
)
def test_following_the_hints(tmp_path: Path, text: str, answers: list[str], machines: dict[str, Outages]) -> None:
    """The user answers exactly what the file does not show, in at most two steps."""
    keys: dict[str, str] = {}
    for _ in range(2):
        try:
            load(tmp_path, text, *keys.values())
        except ValidationError as error:
            message = error.errors()[0]["msg"]
            hint = fill_hint(message, *answers[: (count := count_placeholders(message))])
            keys, answers = keys | {key.partition(":")[0]: key for key in hint}, answers[count:]
    assert (load(tmp_path, text, *keys.values()), answers) == (machines, [])


def test_column_without_states_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ValidationError, match='"state" has no states'):
        load(tmp_path, "time,state,host\n0,,a\n")


def count_placeholders(message: str) -> int:
    first = message.partition("add ")[2].split('"')[1]
    return sum(map(first.count, ("COLUMN", "UNIT", "TIME", "STATE")))
