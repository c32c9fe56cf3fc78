"""Tests for the worker and link activity in `testbed watch`."""

import asyncio
import json
from dataclasses import replace
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from testbed.engines.sim.loop import SimLoop
from testbed.engines.sim.monitor import MonitoredFlowScheduler
from testbed.network.model import Channel, Link
from testbed.network.presets import star
from testbed.record.progress import Progress
from testbed.record.progress_file import BatchProcess, Report, read_report
from testbed.spec.serialisation import serialise
from testbed.terminal.activity import format_percentages, render_activity
from testbed.terminal.watch import CommandStatus

RUN = Progress(
    "asgd", 1, "training", 60.0, samples={"w1": 3200, "w2": 1600, "w3": 320}, dead=["w3"],
    computing={"w1": 1.0, "w2": 0.99, "w3": 0.2}, fullest={"site2>hub": 1.004, "hub>site2": 0.5},
)  # fmt: skip


def test_renders_samples_compute_and_link_utilisation() -> None:
    assert [line.plain for line in render_activity(RUN, 80)] == [
        "asgd 1  samples %    w1 100, w2 50, w3 dead",
        "        computing %  w1..w2 99 to 100, w3 dead",
        "        links %      site2>hub 100, hub>site2 50",
    ]
    assert render_activity(replace(RUN, state="done"), 80) == render_activity(Progress("asgd", 1, "training"), 80) == []


def test_groups_workers_to_fit_width() -> None:
    fast, slow = {f"w{i}": 1.0 for i in range(1, 9)}, {f"w{i}": 0.6 + i % 5 / 25 for i in range(9, 65)}
    assert format_percentages({**fast, **slow}, [], 40) == "w1..w8 100, w9..w64 60 to 76"
    speeds = {"w1": 1.0, "w2": 0.9, "w3": 0.59, "w4": 0.41, "w5": 0.4, "w6": 0.16, "w7": 0.13}
    assert format_percentages(speeds, [], 60) == "w1 100, w2 90, w3 59, w4..w5 40 to 41, w6 16, w7 13"
    mixed = {f"w{i}": i / 100 for i in (7, 93, 20, 80, 30, 70, 45, 55)}
    assert format_percentages(mixed, ["w30"], 40) == "w7 7 to w93 93, median 55, 1 dead"  # of 7, 20, 45, 55, 70, 80, 93
    assert format_percentages({"w1": 0.5, "w2": 0.1}, ["w1", "w2"], 40) == "w1..w2 dead"


def test_port_utilisation_tracks_bandwidth_change() -> None:
    """An 8 Mbit/s port transmits 1 MB/s."""
    loop = SimLoop(lambda due: loop.time() if due is None else due)
    channel, slower = Channel(8e6, 0.01, 10**6), Channel(4e6, 0.01, 10**6)

    async def sample_ports() -> list[dict[str, float]]:
        wires = MonitoredFlowScheduler(star([(channel, channel)]))
        path, (link,) = wires.paths.get_path("w1", "server"), star([(channel, channel)]).links
        wires.start(path, 500_000 * 1448 / 1514, lambda: None)
        await asyncio.sleep(2)
        samples = [wires.sample_busiest_ports(2.0)]  # busy for 0.5 of 2 s
        wires.start(path, 10**7, lambda: None)
        await asyncio.sleep(1)
        wires.update_link(Link(link.a, link.b, slower, slower))
        await asyncio.sleep(1)
        return [*samples, wires.sample_busiest_ports(4.0), wires.sample_busiest_ports(4.5)]  # continuously busy

    utilisation = loop.run_until_complete(sample_ports())
    loop.close()
    assert [list(sample.values()) for sample in utilisation] == [
        [pytest.approx(expected)] for expected in (0.25, 1.0, 1.0)
    ]
    assert {port.split(">")[1] for sample in utilisation for port in sample} == {"hub"}


def test_activity_round_trips_and_is_shown_if_it_fits(tmp_path: Path) -> None:
    report = Report(RUN, [(30.0, 0.5)], 120.0, "accuracy", BatchProcess(1, 1, 0.0, num_runs=2), 0.0)
    (tmp_path / "progress.json").write_text(json.dumps(serialise(report)))
    assert read_report(tmp_path / "progress.json") == report
    status = CommandStatus("demo", report.owner, (report,), True, 50.0)

    def render_screen(height: int) -> list[str]:
        console = Console(file=StringIO(), width=80, height=height)
        with console.capture() as capture:
            console.print(status.render(console, height))
        return capture.get().splitlines()

    assert [line for line in render_screen(24) if "w3 dead" in line] == [
        line.plain for line in render_activity(RUN, 80)[:2]
    ]
    assert len(render_screen(24)) <= 24 and not any("w3 dead" in line for line in render_screen(12))
