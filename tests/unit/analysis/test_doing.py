"""What `testbed watch` says of workers and links, and what a simulated network tells it."""

from __future__ import annotations

import asyncio
import json
from dataclasses import asdict, replace
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from testbed.engines.sim.loop import SimLoop
from testbed.engines.sim.monitor import WatchedWires
from testbed.network.model import Channel, Link
from testbed.network.presets import star
from testbed.record.progress import Progress
from testbed.record.progress_file import Command, Report, read_report
from testbed.terminal.activity import doing, folded
from testbed.terminal.watch import Watched

RUN = Progress(
    "asgd", 1, "training", 60.0, samples={"w1": 3200, "w2": 1600, "w3": 320}, dead=["w3"],
    computing={"w1": 1.0, "w2": 0.99, "w3": 0.2}, fullest={"site2>hub": 1.004, "hub>site2": 0.5},
)  # fmt: skip


def test_a_run_under_way_says_who_has_done_how_much_and_what_is_full() -> None:
    assert [line.plain for line in doing(RUN, 80)] == [
        "asgd 1  samples %    w1 100, w2 50, w3 dead",
        "        computing %  w1..w2 99 to 100, w3 dead",
        "        links %      site2>hub 100, hub>site2 50",
    ]
    assert doing(replace(RUN, state="done"), 80) == doing(Progress("asgd", 1, "training"), 80) == []


def test_many_workers_fold_until_they_fit() -> None:
    fast, slow = {f"w{i}": 1.0 for i in range(1, 9)}, {f"w{i}": 0.6 + i % 5 / 25 for i in range(9, 65)}
    assert folded({**fast, **slow}, [], 40) == "w1..w8 100, w9..w64 60 to 76"
    speeds = {"w1": 1.0, "w2": 0.9, "w3": 0.59, "w4": 0.41, "w5": 0.4, "w6": 0.16, "w7": 0.13}
    assert folded(speeds, [], 60) == "w1 100, w2 90, w3 59, w4..w5 40 to 41, w6 16, w7 13"
    mixed = {f"w{i}": i / 100 for i in (7, 93, 20, 80, 30, 70, 45, 55)}
    assert folded(mixed, ["w30"], 40) == "w7 7 to w93 93, median 55, 1 dead"  # of 7, 20, 45, 55, 70, 80, 93
    assert folded({"w1": 0.5, "w2": 0.1}, ["w1", "w2"], 40) == "w1..w2 dead"


def test_a_port_is_as_full_as_what_is_on_it_while_its_rate_changes() -> None:
    """A port of 8 Mbit/s carries 1 MB a second."""
    loop = SimLoop(lambda due: loop.time() if due is None else due)
    channel, slower = Channel(8e6, 0.01, 10**6), Channel(4e6, 0.01, 10**6)

    async def told() -> list[dict[str, float]]:
        wires = WatchedWires(star([(channel, channel)]))
        path, (link,) = wires.paths.path("w1", "server"), star([(channel, channel)]).links
        wires.start(path, 500_000 * 1448 / 1514, lambda: None)
        await asyncio.sleep(2)
        found = [wires.fullest(2.0)]  # half a second of two
        wires.start(path, 10**7, lambda: None)
        await asyncio.sleep(1)
        wires.change(Link(link.a, link.b, slower, slower))
        await asyncio.sleep(1)
        return [*found, wires.fullest(4.0), wires.fullest(4.5)]  # never idle, and the transfer goes on

    shares = loop.run_until_complete(told())
    loop.close()
    assert [list(one.values()) for one in shares] == [[pytest.approx(share)] for share in (0.25, 1.0, 1.0)]
    assert {port.split(">")[1] for one in shares for port in one} == {"hub"}


def test_it_stands_below_the_table_where_there_is_room_and_survives_the_file(tmp_path: Path) -> None:
    report = Report(RUN, [(30.0, 0.5)], 120.0, "accuracy", Command(1, 1, 0.0, runs=2), 0.0)
    (tmp_path / "progress.json").write_text(json.dumps(asdict(report)))
    assert read_report(tmp_path / "progress.json") == report
    watched = Watched("demo", report.command, (report,), True, 50.0)

    def screen(height: int) -> list[str]:
        console = Console(file=StringIO(), width=80, height=height)
        with console.capture() as shown:
            console.print(watched.shown(console, height))
        return shown.get().splitlines()

    assert [line for line in screen(24) if "w3 dead" in line] == [line.plain for line in doing(RUN, 80)[:2]]
    assert len(screen(24)) <= 24 and not any("w3 dead" in line for line in screen(12))
