"""Tests for straggler attribution, using synthetic records with instantaneous messages."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace

import pytest

from testbed.analysis.measures.waiting.stragglers import (
    StragglerStats,
    describe_stragglers,
    find_blocking_messages,
    find_stragglers,
)
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import make_run_spec

Span = tuple[str, str, str, float, float]
"""Tuple of node, phase, peer, start and end."""
Message = tuple[str, str, str, int, int, float, float]
"""Tuple of source, target, tag, version, size, send time and arrival time."""


def analyse(spans: Iterable[Span], messages: Iterable[Message], horizon: float) -> StragglerStats:
    run = make_run_spec("any", 1)
    run = replace(run, horizon=replace(run.horizon, time=horizon))
    return find_stragglers(make_run_results(run, spans=list(spans), messages=list(messages)), "any")


def make_spans(node: str, *times: tuple[float, float]) -> list[Span]:
    return [(node, "compute", "", start, end) for start, end in times]


def make_update(worker: str, version: int, time: float) -> Message:
    return worker, "server", "trained", version, 1000, time, time


def make_broadcast(version: int, time: float, workers: Sequence[str] = ("w1", "w2", "w3")) -> list[Message]:
    return [("server", worker, "model", version, 1000, time, time) for worker in workers]


def make_barrier_rounds() -> tuple[list[Span], list[Message]]:
    """Build synchronous rounds with boundaries at 0, 8, 14 and 23 s. The server receives in rank order."""
    spans: list[Span] = []
    messages: list[Message] = []
    begin = 0.0
    for version, seconds in enumerate([(1.0, 2.0, 8.0), (1.0, 2.0, 6.0), (1.0, 9.0, 2.0)]):
        recv_start = begin
        for worker, duration in zip(("w1", "w2", "w3"), seconds, strict=True):
            spans += make_spans(worker, (begin, begin + duration))
            messages.append(make_update(worker, version, begin + duration))
            if begin + duration > recv_start:
                spans.append(("server", "recv", worker, recv_start, begin + duration))
                recv_start = begin + duration
        begin += max(seconds)
        messages += make_broadcast(version + 1, begin)
    return [*spans, *(span for worker in ("w1", "w2", "w3") for span in make_spans(worker, (23.0, 24.0)))], messages


def test_attributes_wait_to_last_sender() -> None:
    """Worker w3 is last by 6 s and 4 s, and w2 once by 7 s, which gives 10 s and 7 s out of 25 s."""
    stats = analyse(*make_barrier_rounds(), horizon=25.0)
    assert stats.fractions == pytest.approx({"w3": 0.4, "w2": 0.28})
    assert stats.deadline_fraction == 0
    assert describe_stragglers(stats) == "Late messages from w3 delay rounds for 40% of the time."


def test_accepts_spans_whose_empty_peers_are_missing() -> None:
    """That is how pandas reads them from a CSV file."""
    spans, messages = make_barrier_rounds()
    spans = [(node, phase, peer or math.nan, start, end) for node, phase, peer, start, end in spans]
    stats = analyse(spans, messages, horizon=25.0)
    assert stats.fractions == pytest.approx({"w3": 0.4, "w2": 0.28})


def test_finds_last_message_of_each_round() -> None:
    spans, messages = make_barrier_rounds()
    run = make_run_results(make_run_spec("any", 1), spans=spans, messages=messages)
    blocking = find_blocking_messages(run.spans, run.messages)
    assert blocking[["source", "arrived"]].to_numpy().tolist() == [["w3", 8.0], ["w3", 14.0], ["w2", 23.0]]


@pytest.mark.parametrize("reads_stale", [False, True])
def test_ignores_worker_outside_quorum(reads_stale: bool) -> None:
    """Steps take 1 s, 2 s and 9.5 s with a quorum of two, so w2 blocks w1 half of the time and w3 never blocks."""
    spans = make_spans("w3", (0.0, 9.5))
    messages = [make_update("w3", 0, 9.5)]
    for version in range(5):
        begin = 2.0 * version
        spans += [*make_spans("w1", (begin, begin + 1)), *make_spans("w2", (begin, begin + 2))]
        spans.append(("server", "recv", "", begin, begin + 1))
        late = reads_stale and version == 4  # the server discards the stale message and keeps waiting
        spans += [("server", "recv", "", begin + 1, 9.5), ("server", "recv", "", 9.5, begin + 2)] if late else [
            ("server", "recv", "", begin + 1, begin + 2)
        ]  # fmt: skip
        messages += [make_update("w1", version, begin + 1), make_update("w2", version, begin + 2)]
        messages += make_broadcast(version + 1, begin + 2)
    spans += [*make_spans("w1", (10.0, 11.0)), *make_spans("w2", (10.0, 11.0)), *make_spans("w3", (10.0, 11.0))]
    stats = analyse(spans, messages, horizon=10.0)
    assert stats.fractions == pytest.approx({"w2": 0.5})


def test_attributes_timeout_to_deadline() -> None:
    """The update of w2 arrives at 2 s and that of w3 never does. The server times out at 5 s."""
    spans = [*make_spans("w1", (0.0, 1.0), (5.0, 6.0)), *make_spans("w2", (0.0, 2.0), (5.0, 6.0))]
    spans += [*make_spans("w3", (0.0, 30.0)), ("server", "recv", "w1", 0.0, 1.0), ("server", "recv", "w2", 1.0, 2.0)]
    spans.append(("server", "recv", "w3", 2.0, 5.0))
    stats = analyse(spans, [make_update("w1", 0, 1.0), make_update("w2", 0, 2.0), *make_broadcast(1, 5.0)], horizon=6.0)
    assert stats == StragglerStats({}, deadline_fraction=0.5)
    assert describe_stragglers(stats) == "Deadlines delay rounds for 50% of the time."


def test_ignores_server_wait_while_workers_compute() -> None:
    """As in NBSync, the next model arrives during a step."""
    spans, messages = make_barrier_rounds()
    spans = [span for span in spans if span[0] == "server"]
    spans += [span for worker in ("w1", "w2", "w3") for span in make_spans(worker, (0.0, 12.0), (12.0, 25.0))]
    assert analyse(spans, messages, horizon=25.0) == StragglerStats({})


def test_asynchronous_replies_have_no_straggler() -> None:
    """As in ASGD, the server replies to each gradient immediately."""
    spans, messages = [], []
    for worker, time in (("w1", 1.0), ("w2", 2.0), ("w3", 6.0)):
        spans += make_spans(worker, (0.0, time - 0.5), (time + 0.5, time + 1.0))
        messages += [(worker, "server", "gradient", 0, 1000, time - 0.5, time)]
        messages += [("server", worker, "model", 1, 1000, time, time + 0.5)]
    spans += [("server", "recv", "", start, end) for start, end in ((0.0, 1.0), (1.0, 2.0), (2.0, 6.0))]
    assert analyse(spans, messages, horizon=8.0) == StragglerStats({})


def test_averages_waits_in_all_to_all_exchange() -> None:
    """Workers w1 and w2 are ready at 1 s and wait for w3, which is ready at 5 s."""
    workers, ready = ("w1", "w2", "w3"), {"w1": 1.0, "w2": 1.0, "w3": 5.0}
    spans = [span for worker in workers for span in make_spans(worker, (0.0, ready[worker]), (5.0, 6.0))]
    spans += [(worker, "recv", "w3", 1.0, 5.0) for worker in ("w1", "w2")]
    messages = [(a, b, "model", 0, 1000, ready[a], ready[a]) for a in workers for b in workers if a != b]
    assert analyse(spans, messages, horizon=6.0).fractions == pytest.approx({"w3": 2 / 3 * 4 / 6})


def test_no_stragglers_without_messages() -> None:
    assert describe_stragglers(analyse([], [], 10.0)) == ""
    assert analyse(make_spans("w1", (0.0, 1.0), (2.0, 3.0)), [], 10.0) == StragglerStats({})


def test_no_dominant_straggler() -> None:
    text = describe_stragglers(StragglerStats({"w1": 0.2, "w2": 0.15, "w3": 0.1, "w4": 0.05}))
    assert text == "Varying workers delay rounds: w1 20%, w2 15%, w3 10% of the time."
    assert (
        describe_stragglers(StragglerStats({f"w{n}": 0.004 for n in range(50)}, 0)) == "Varying workers delay rounds."
    )
    assert describe_stragglers(StragglerStats({"w1": 0.004})) == ""
