"""Tests of where the timed steps end, of traffic outside `torch.distributed`, and of the warnings about both."""

from collections.abc import Sequence
from typing import Any

import pytest

from testbed.engines.programs.byte_counters import ByteCounters, ByteCounts
from testbed.engines.programs.timing_logs import summarise_job
from testbed.engines.programs.timing_traffic import find_timed_job
from testbed.engines.programs.timing_warnings import find_timing_warnings
from testbed.runner.programs import read_programs
from testbed.spec.run import RunSpec

MODEL = 10**6


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> RunSpec:
    path = tmp_path_factory.mktemp("rounds") / "a.yaml"
    path.write_text("network: {preset: star, workers: 2, links: {bandwidth: 8 Mbit/s, rtt: 10 ms}}")
    return read_programs(path)[0]


def make_log(rank: int, peer: int, actions: str, uncharged: float = 0.0) -> list[list[Any]]:
    """Return a log with one second for each action: a step (.), a send, a receive, an all-gather or a wait (_)."""
    events: list[list[Any]] = [["rank", 0, rank]]
    steps = 0
    for now, action in enumerate(actions):
        if action == ".":
            events.append(["forward", now + 1e-9, steps, steps * uncharged, MODEL])
            steps += 1
            events += [[kind, now + 1, steps, steps * uncharged, MODEL] for kind in ("backward", "update")]
        elif action != "_":
            events.append(["send", now + 2e-9, [] if action == "r" else [[peer, MODEL]]])
            name = {"s": "send", "r": "recv_", "g": "allgather_"}[action]
            events.append(["transfer", now + 1, now + 1e-9, name, "0", MODEL])
    return events


def summarise(run: RunSpec, logs: Sequence[Any], counters: ByteCounters | None = None) -> tuple[float, float, str]:
    """Return the seconds and the models sent per step, and the warnings."""
    job = find_timed_job(logs, counters or ByteCounters())
    assert job
    timing = summarise_job(job, run.network)
    return timing.seconds, timing.between_bytes / MODEL, " ".join(map(str, find_timing_warnings(logs, job, run)))


@pytest.mark.parametrize(
    ("actions", "seconds", "models", "warning"),
    [
        ("s....s__", 5 / 4, 2 / 4, ""),
        ("..s..s_g", 6 / 4, 4 / 4, ""),  # a checkpoint follows
        ("s...s...", 8 / 6, 4 / 6, ""),  # each round opens with its exchange
        (".s...s", 6 / 4, 4 / 4, "the 4 timed steps are not whole rounds of 3 steps"),
        ("s....", 1, 0, "no whole round was timed"),
        ("...s..", 6 / 5, 2 / 5, "the 5 timed steps are not whole rounds of 3 steps"),
    ],
)
def test_rounds(run: RunSpec, actions: str, seconds: float, models: float, warning: str) -> None:
    *result, text = summarise(run, [("w1", make_log(0, 1, actions)), ("w2", make_log(1, 0, actions))])
    assert result == pytest.approx([seconds, models])
    assert text.startswith(warning) and bool(text) == bool(warning)


def test_server_rank_and_opening_download(run: RunSpec) -> None:
    logs = [("w1", make_log(1, 0, "_r...sr...s")), ("server", make_log(0, 1, "s____rs___r"))]
    assert summarise(run, logs) == pytest.approx((10 / 6, 4 / 6, ""))


@pytest.mark.parametrize("actions", ["_d...ud...ud___", "_d...ud...u___"])
def test_traffic_outside_collectives(run: RunSpec, actions: str) -> None:
    """A round is three steps, an upload and a download, whichever of them comes first."""
    counters = ByteCounters()
    for now in range(len(actions) + 1):
        worker = ByteCounts(MODEL * actions[:now].count("u"), MODEL * actions[:now].count("d"))
        server = ByteCounts(2 * worker.received, 2 * worker.sent)
        counters.add(now + 1e-8, {"w1": worker, "w2": worker, "server": server})
    steps = actions.replace("u", "_").replace("d", "_")
    logs = [(host, make_log(0, 0, steps)[1:]) for host in ("w1", "w2")]
    assert summarise(run, logs, counters) == pytest.approx((5 / 3, 4 / 3, ""))


def test_omitted_operators_warn_only_if_they_matter(run: RunSpec) -> None:
    assert summarise(run, [("w1", make_log(0, 0, "..", uncharged=0.1))])[2] == ""
    assert "would be 50% of the compute time" in summarise(run, [("w1", make_log(0, 0, "..", uncharged=1))])[2]
