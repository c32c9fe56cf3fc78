"""Deadlines for Dask workers to join and to answer, on a simulated clock."""

from __future__ import annotations

import math
from types import SimpleNamespace

import pytest

pytest.importorskip("distributed")

from testbed.cluster import worker_pool


class ScriptedCluster:
    """A clock, and a client whose only worker joins and answers at given times."""

    def __init__(self, joins: float, answers: float) -> None:
        self.now, self.joins, self.answers = 0.0, joins, answers

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def nthreads(self) -> dict[str, int]:
        return {"worker": 1} if self.now >= self.joins else {}

    def submit(self, *args: object, **kwargs: object) -> SimpleNamespace:
        answer = {"traits": None, "fault": "", "at_once": 1}
        return SimpleNamespace(done=lambda: self.now >= self.answers, result=lambda timeout: answer)


@pytest.mark.parametrize(
    ("joins", "answers", "ends"), [(130, 135, 135), (590, 700, 700), (200, math.inf, 320), (math.inf, math.inf, 600)]
)
def test_time_to_answer_counts_from_the_join(
    joins: float, answers: float, ends: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ScriptedCluster(joins, answers)
    monkeypatch.setattr(worker_pool, "time", cluster)
    monkeypatch.setattr(worker_pool, "difference", lambda here, there: "")
    workers = worker_pool.Roster(cluster, {}, None)
    if math.isinf(answers):
        with pytest.raises(TimeoutError):
            workers.gather()
    else:
        assert (workers.gather(), workers.slots) == ([], {"worker": 1})
    assert cluster.now == pytest.approx(ends, abs=1)
