"""Tests for the progress display, with and without a terminal."""

import re
from dataclasses import replace
from io import StringIO
from threading import Thread

import pytest
from rich.console import Console

from testbed.record.progress import Progress
from testbed.terminal.console import render_plain
from testbed.terminal.progress import LiveView, format_progress, select_visible

RUN = Progress("fedavg", 1, "training", 24.0, 0.5, 3_400_000, 6.0)


def capture_lines(times: list[float], *updates: Progress) -> list[str]:
    """Return the lines printed for updates that arrive at the given wall-clock times."""
    stream = StringIO()
    clock = iter([0.0, *times])
    with LiveView(120.0, 2, console=Console(file=stream, width=40), clock=lambda: next(clock)) as view:
        for progress in updates:
            view.update(progress)
    return stream.getvalue().splitlines()


def test_formats_progress_line() -> None:
    assert format_progress(RUN, 120.0) == (
        "fedavg seed 1: training, trained for 24.0 s of 120 s, accuracy 50.0%, 6.0 s wall-clock"
    )
    failed = Progress("a", 2, "failed", detail="w3 is lost:\n reset")
    assert format_progress(failed, 120.0) == (
        "a seed 2: failed, trained for 0.0 s, 0.0 s wall-clock; w3 is lost: reset"
    )


def test_prints_one_line_per_finished_run() -> None:
    done, failed = replace(RUN, state="done", time=120.0), replace(RUN, seed=2, state="failed")
    lines = capture_lines([0.0, 10.0, 20.0, 21.0, 22.0], replace(RUN, state="booting"), RUN, done, done, failed)
    assert [line.split(", ")[:2] for line in lines] == [
        ["fedavg seed 1: done", "trained for 120.0 s"],
        ["fedavg seed 2: failed", "trained for 24.0 s"],
    ]


def test_prints_one_summary_every_30_seconds() -> None:
    updates = [RUN, replace(RUN, seed=2)] * 3
    assert capture_lines([1.0, 29.9, 30.0, 31.0, 59.9, 60.0], *updates) == ["0 of 2 runs done"] * 2


def test_logs_state_changes_at_debug_level(monkeypatch: pytest.MonkeyPatch) -> None:
    logged: list[str] = []
    monkeypatch.setattr("testbed.terminal.progress.log.debug", lambda message, *args: logged.append(message % args))
    assert capture_lines([0.0, 1.0], RUN, RUN) == []
    assert [line.split(", ")[0] for line in logged] == ["fedavg seed 1: training"]


def test_detail_is_not_parsed_as_markup() -> None:
    assert capture_lines([0.0], replace(RUN, state="failed", detail="float32[10] [red]"))[0].endswith(
        "; float32[10] [red]"
    )


def test_renders_table_on_terminal() -> None:
    console = Console(file=StringIO(), force_terminal=True, width=100, height=20, color_system=None)
    with LiveView(120.0, total=3, console=console) as view:
        view.update(RUN)
        view.update(replace(RUN, seed=2, state="failed", detail="w3 is lost"))
        screen = Console(file=StringIO(), width=100)
        screen.print(view.render())
    stream = screen.file
    assert isinstance(stream, StringIO)
    text = stream.getvalue()
    for part in (
        "24.0 s (20%)",
        "50.0%",
        "4.0x",
        "0 of 3 runs done, 1 failed",
        "fedavg seed 2: w3 is lost",
    ):
        assert part in text


def test_interrupted_run_is_not_a_failure() -> None:
    console = Console(file=StringIO(), force_terminal=True, width=100, height=20, color_system=None)
    with LiveView(120.0, total=2, console=console) as view:
        view.update(replace(RUN, state="failed", detail="interrupted: KeyboardInterrupt "))
        screen = Console(file=StringIO(), width=100)
        screen.print(view.render())
    assert isinstance(screen.file, StringIO)
    text = screen.file.getvalue()
    assert "0 of 2 runs done, 1 stopped" in text and "fail" not in text and "Interrupt" not in text


def test_hides_finished_runs_first() -> None:
    runs = [
        replace(RUN, seed=1, state="done"),
        replace(RUN, seed=2, state="failed"),
        replace(RUN, seed=3),
        replace(RUN, seed=4, state="booting"),
    ]
    assert [run.seed for run in select_visible(runs, 4)] == [1, 2, 3, 4]
    assert [run.seed for run in select_visible(runs, 3)] == [2, 3, 4]
    assert [run.seed for run in select_visible(runs, 2)] == [3, 4]


def test_updates_from_many_threads() -> None:
    stream = StringIO()
    with LiveView(120.0, console=Console(file=stream, width=40)) as view:

        def send_updates(seed: int) -> None:
            for _ in range(50):
                view.update(replace(RUN, seed=seed, state="done"))

        threads = [Thread(target=send_updates, args=(seed,)) for seed in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert sorted(line[:13] for line in stream.getvalue().splitlines()) == [f"fedavg seed {seed}" for seed in range(8)]


def test_stalled_run_is_not_shown_as_done() -> None:
    line, summary = capture_lines([30.0], replace(RUN, state="done", stall="at 12 s waiting for w3"))
    assert line.startswith("fedavg seed 1: stalled, ") and line.endswith("; at 12 s waiting for w3")
    assert summary == "1 of 2 runs done (1 stalled)"


def test_percentage_refers_to_the_horizon_of_each_run() -> None:
    stream = StringIO()
    view = LiveView(120.0, 2, console=Console(file=stream), horizons={"short": 48.0})
    for label in ("short", "long"):
        view.update(replace(RUN, label=label))
    assert re.findall(r"24.0 s \((\d+)%\)", render_plain(view.render())) == ["50", "20"]
