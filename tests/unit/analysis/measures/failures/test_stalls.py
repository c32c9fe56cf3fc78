"""Tests for the detection of stalled runs."""

from dataclasses import replace

import pandas as pd
import pytest

from testbed.analysis.measures.failures.stalls import Stall, find_stalls, truncate_at_stalls
from testbed.spec.run import Failure
from tests.support.failure_runs import END, RoundLog

SURVIVORS = ("w0", "w1")


def find(log):
    stall = find_stalls(log.build()).get(("fedavg", 1))
    return stall and (pytest.approx(stall.time), stall.waiting_for, stall.nodes)


def test_recorded_stall_begins_no_earlier_than_the_failure():
    log = RoundLog(Failure("w2", 12.3)).add_rounds(12).block(SURVIVORS).note(END, "ps", "stalled", "w2", 12.0)
    assert find(log) == (12.3, ("w2",), ())


def test_stall_is_inferred_from_idle_workers():
    log = RoundLog(Failure("w1", 2.0, 1.0), Failure("w2", 12.3)).add_rounds(12).block(SURVIVORS)
    assert find(log) == (12.7, ("w2",), ())


def test_lost_server_stalls_the_run_although_workers_compute():
    log = RoundLog(Failure("ps", 5.5, kind="silent")).add_rounds(5).span("w0", "compute", 5.1, END)
    assert find(log) == (5.5, ("ps",), ())


def test_run_without_live_workers_is_stalled():
    log = RoundLog(*(Failure(f"w{rank}", 5.0) for rank in range(3))).add_rounds(5)
    assert find(log) == (5.0, ("w0", "w1", "w2"), ())


def test_round_cut_by_the_horizon_is_not_a_stall():
    assert find(RoundLog(Failure("w2", 3.0)).add_rounds(3).add_rounds(16, SURVIVORS).block(SURVIVORS)) is None


def test_wait_shorter_than_the_timeout_is_not_a_stall():
    log = RoundLog(Failure("w2", 16.0)).add_rounds(16).block(SURVIVORS)
    assert find(log) is not None
    log.spec = replace(log.spec, algorithm=replace(log.spec.algorithm, hyper={"timeout": 5.0}))
    assert find(log) is None


@pytest.mark.parametrize(("duration", "stalled"), [(None, True), (3.0, False)])
def test_short_wait_is_a_stall_only_if_the_peer_never_returns(duration, stalled):
    log = RoundLog(Failure("w2", 19.0, duration)).add_rounds(19).block(SURVIVORS).note(END, "ps", "stalled", "w2", 19)
    assert (find(log) is not None) == stalled


def test_earlier_pause_does_not_hide_a_permanent_stall():
    log = RoundLog(Failure("w2", 1.9, 10.0, "pause"), Failure("w2", 13.0))
    log.add_rounds(1).add_rounds(1, duration=11.0).add_rounds(1).block(SURVIVORS)
    assert find(log) == (13.7, ("w2",), ())


def test_long_transfer_is_not_a_stall():
    log = RoundLog(Failure("w2", 2.0)).add_rounds(2).block(SURVIVORS)
    log.tables["links"] = [(float(time), "a>b", 1000 * time) for time in range(21)]
    assert find(log) is None
    log.tables["links"] = [(float(time), "a>b", 1000 * min(time, 3)) for time in range(21)]
    assert find(log) == (2.7, ("w2",), ())


def test_worker_that_waits_while_others_continue_is_a_partial_stall():
    log = RoundLog(Failure("w2", 5.0)).add_rounds(5).add_rounds(15, ["w0"]).span("w1", "recv", 4.7, END, "w2")
    assert find(log) == (5.0, ("w2",), ("w1",))


def test_worker_that_is_sampled_rarely_is_not_stalled():
    log = RoundLog(Failure("w2", 1.0)).add_rounds(6, ["w0"]).add_rounds(1, ["w1"]).add_rounds(13, ["w0"])
    assert find(log.span("w1", "recv", 6.7, END, "ps")) is None


def test_node_that_restarted_after_its_stall_is_not_stalled():
    log = RoundLog(Failure("w2", 1.0, 1.0), Failure("w1", 3.0, 1.0)).add_rounds(20)
    assert find(log.note(1.1, "w1", "stalled", "w2", 1.0).note(4.0, "w1", "restarted")) is None


def test_curve_ends_at_the_stall_with_the_next_score():
    steps = pd.DataFrame({"algorithm": "a", "seed": 1, "time": [1.0, 2.0, 3.0, 4.0], "score": [0.1, 0.2, 0.3, 0.25]})
    truncated = truncate_at_stalls(steps, {("a", 1): Stall(2.5, ("w2",))})
    assert truncated[["time", "score"]].to_numpy().tolist() == [[1.0, 0.1], [2.0, 0.2], [2.5, 0.3]]
    assert truncate_at_stalls(steps, {("a", 1): Stall(2.5, ("w2",), ("w1",))}) is steps


def test_late_detection_does_not_delay_the_stall():
    log = RoundLog(Failure("w2", 2.3, kind="silent")).add_rounds(2).block(SURVIVORS)
    assert find(log.note(12.0, "ps", "stalled", "w2", 12.0)) == (2.7, ("w2",), ())


def test_worker_that_waits_for_a_stalled_worker_is_stalled():
    log = RoundLog(Failure("w2", 17.0)).add_rounds(17).add_rounds(2, ["w0"]).note(17.1, "w1", "stalled", "w2", 17.1)
    assert find(log) == (17.0, ("w2",), ("w1",))
    assert find(log.span("w0", "recv", 18.7, END, "w1")) == (18.7, ("w2",), ())


@pytest.mark.parametrize("kind", ["pause", "crash"])
def test_worker_that_fails_while_it_waits_is_lost_and_not_stalled(kind):
    log = RoundLog(Failure("ps", 3.0, 0.5), Failure("w2", 3.2, kind=kind)).add_rounds(3).add_rounds(17, SURVIVORS)
    assert find(log.note(END if kind == "pause" else 3.1, "w2", "stalled", "w1", 3.1)) is None
