"""Whom rounds wait for, from records that can be worked out on paper. Messages take no time."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import pytest

from testbed.analysis.measures.stragglers import Waits, awaited_messages, waits, waits_in_words
from tests.support.frame_factory import recorded
from tests.support.result_factory import run_spec

Span = tuple[str, str, str, float, float]
"""node, phase, peer, start, end"""
Message = tuple[str, str, str, int, int, float, float]
"""source, target, tag, version, bytes, sent, arrived"""


def found(spans: Iterable[Span], messages: Iterable[Message], horizon: float) -> Waits:
    run = recorded(run_spec("any", 1), spans=list(spans), messages=list(messages))
    return waits(run.spans, run.messages, horizon)


def computing(node: str, *times: tuple[float, float]) -> list[Span]:
    return [(node, "compute", "", start, end) for start, end in times]


def trained(worker: str, version: int, at: float) -> Message:
    return worker, "server", "trained", version, 1000, at, at


def models(version: int, at: float, workers: Sequence[str] = ("w1", "w2", "w3")) -> list[Message]:
    return [("server", worker, "model", version, 1000, at, at) for worker in workers]


def behind_a_barrier() -> tuple[list[Span], list[Message]]:
    """Rounds from 0, 8 and 14 to 23 s, in which the server asks for one worker's message after the other."""
    spans: list[Span] = []
    messages: list[Message] = []
    begin = 0.0
    for version, seconds in enumerate([(1.0, 2.0, 8.0), (1.0, 2.0, 6.0), (1.0, 9.0, 2.0)]):
        asked = begin
        for worker, took in zip(("w1", "w2", "w3"), seconds, strict=True):
            spans += computing(worker, (begin, begin + took))
            messages.append(trained(worker, version, begin + took))
            if begin + took > asked:
                spans.append(("server", "recv", worker, asked, begin + took))
                asked = begin + took
        begin += max(seconds)
        messages += models(version + 1, begin)
    return [*spans, *(span for worker in ("w1", "w2", "w3") for span in computing(worker, (23.0, 24.0)))], messages


def test_rounds_wait_for_whose_message_comes_late() -> None:
    """w3's comes 6 and 4 s after the one before it, w2's once 7 s: 10 and 7 of 25 s."""
    held_up = found(*behind_a_barrier(), horizon=25.0)
    assert held_up.shares == pytest.approx({"w3": 0.4, "w2": 0.28})
    assert held_up.deadlines == 0
    assert waits_in_words(held_up) == "Rounds wait for w3: 40 % of the time, only its message is missing."


def test_the_last_message_of_each_round_is_the_awaited_one() -> None:
    spans, messages = behind_a_barrier()
    run = recorded(run_spec("any", 1), spans=spans, messages=messages)
    found = awaited_messages(run.spans, run.messages)
    assert found[["source", "arrived"]].to_numpy().tolist() == [["w3", 8.0], ["w3", 14.0], ["w2", 23.0]]


@pytest.mark.parametrize("reads_what_is_late", [False, True])
def test_a_quorum_waits_for_nobody_whom_it_leaves_out(reads_what_is_late: bool) -> None:
    """w1 takes 1 s, w2 2 s, w3 9.5 s; two of them make a round. So w2 holds up w1 half of the time, and w3 nobody."""
    spans = computing("w3", (0.0, 9.5))
    messages = [trained("w3", 0, 9.5)]
    for version in range(5):
        begin = 2.0 * version
        spans += [*computing("w1", (begin, begin + 1)), *computing("w2", (begin, begin + 2))]
        spans.append(("server", "recv", "", begin, begin + 1))
        late = reads_what_is_late and version == 4  # then it throws the message away, and waits on
        spans += [("server", "recv", "", begin + 1, 9.5), ("server", "recv", "", 9.5, begin + 2)] if late else [
            ("server", "recv", "", begin + 1, begin + 2)
        ]  # fmt: skip
        messages += [trained("w1", version, begin + 1), trained("w2", version, begin + 2)]
        messages += models(version + 1, begin + 2)
    spans += [*computing("w1", (10.0, 11.0)), *computing("w2", (10.0, 11.0)), *computing("w3", (10.0, 11.0))]
    held_up = found(spans, messages, horizon=10.0)
    assert held_up.shares == pytest.approx({"w2": 0.5})


def test_a_deadline_is_nobody_s_message() -> None:
    """w3 never comes; w2 does after 2 s, and the server goes on after 5."""
    spans = [*computing("w1", (0.0, 1.0), (5.0, 6.0)), *computing("w2", (0.0, 2.0), (5.0, 6.0))]
    spans += [*computing("w3", (0.0, 30.0)), ("server", "recv", "w1", 0.0, 1.0), ("server", "recv", "w2", 1.0, 2.0)]
    spans.append(("server", "recv", "w3", 2.0, 5.0))
    held_up = found(spans, [trained("w1", 0, 1.0), trained("w2", 0, 2.0), *models(1, 5.0)], horizon=6.0)
    assert held_up == Waits({}, deadlines=0.5)
    assert waits_in_words(held_up) == "Rounds wait for a deadline 50 % of the time."


def test_a_server_may_wait_while_all_others_compute() -> None:
    """As in NBSync: the next model comes during a step."""
    spans, messages = behind_a_barrier()
    spans = [span for span in spans if span[0] == "server"]
    spans += [span for worker in ("w1", "w2", "w3") for span in computing(worker, (0.0, 12.0), (12.0, 25.0))]
    assert found(spans, messages, horizon=25.0) == Waits({})


def test_who_waits_for_its_own_answer_waits_for_nobody() -> None:
    """As in ASGD: messages of one version come one after the other, and each is answered at once."""
    spans, messages = [], []
    for worker, at in (("w1", 1.0), ("w2", 2.0), ("w3", 6.0)):
        spans += computing(worker, (0.0, at - 0.5), (at + 0.5, at + 1.0))
        messages += [(worker, "server", "gradient", 0, 1000, at - 0.5, at)]
        messages += [("server", worker, "model", 1, 1000, at, at + 0.5)]
    spans += [("server", "recv", "", start, end) for start, end in ((0.0, 1.0), (1.0, 2.0), (2.0, 6.0))]
    assert found(spans, messages, horizon=8.0) == Waits({})


def test_workers_that_gather_for_themselves_count_with_their_mean() -> None:
    """All send to all; w3 is ready after 5 s, the others after 1 s. w1 and w2 wait for it, and w3 for nobody."""
    workers, ready = ("w1", "w2", "w3"), {"w1": 1.0, "w2": 1.0, "w3": 5.0}
    spans = [span for worker in workers for span in computing(worker, (0.0, ready[worker]), (5.0, 6.0))]
    spans += [(worker, "recv", "w3", 1.0, 5.0) for worker in ("w1", "w2")]
    messages = [(a, b, "model", 0, 1000, ready[a], ready[a]) for a in workers for b in workers if a != b]
    assert found(spans, messages, horizon=6.0).shares == pytest.approx({"w3": 2 / 3 * 4 / 6})


def test_without_records_there_is_nothing_to_say() -> None:
    assert waits_in_words(found([], [], 10.0)) == ""
    assert found(computing("w1", (0.0, 1.0), (2.0, 3.0)), [], 10.0) == Waits({})


def test_nobody_in_particular() -> None:
    words = waits_in_words(Waits({"w1": 0.2, "w2": 0.15, "w3": 0.1, "w4": 0.05}))
    assert words == "Rounds wait for different workers in turn: w1 20 %, w2 15 %, w3 10 % of the time."
    assert waits_in_words(Waits({f"w{n}": 0.004 for n in range(50)}, 0)) == "Rounds wait for different workers in turn."
    assert waits_in_words(Waits({"w1": 0.004})) == ""
