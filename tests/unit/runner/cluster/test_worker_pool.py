"""Tests for the join and probe timeouts of the worker pool."""

import math
from types import SimpleNamespace

import pytest

pytest.importorskip("distributed")

from testbed.runner.cluster import worker_pool


class FakeCluster:
    """Fake clock and Dask client whose only worker joins and responds at given times."""

    def __init__(self, join_time: float, reply_time: float) -> None:
        self.now, self.join_time, self.reply_time = 0.0, join_time, reply_time

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def nthreads(self) -> dict[str, int]:
        return {"worker": 1} if self.now >= self.join_time else {}

    def submit(self, *args: object, **kwargs: object) -> SimpleNamespace:
        response = {"fingerprint": {}, "error": "", "jobs": 1}
        return SimpleNamespace(done=lambda: self.now >= self.reply_time, result=lambda timeout: response)


@pytest.mark.parametrize(
    ("join_time", "reply_time", "end_time"),
    [(130, 135, 135), (590, 700, 700), (200, math.inf, 320), (math.inf, math.inf, 600)],
)
def test_probe_timeout_starts_when_worker_joins(
    join_time: float, reply_time: float, end_time: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = FakeCluster(join_time, reply_time)
    monkeypatch.setattr(worker_pool, "time", cluster)
    workers = worker_pool.WorkerPool(cluster, {}, {})
    if math.isinf(reply_time):
        with pytest.raises(TimeoutError):
            workers.wait_until_ready()
    else:
        assert (workers.wait_until_ready(), workers.slots) == ([], {"worker": 1})
    assert cluster.now == pytest.approx(end_time, abs=1)


class MixedCluster(FakeCluster):
    """Fake cluster that also has a mismatched worker, which responds at once."""

    def nthreads(self) -> dict[str, int]:
        return {"old": 1, **super().nthreads()}

    def submit(self, *args: object, workers: list[str], **kwargs: object) -> SimpleNamespace:
        if workers != ["old"]:
            return super().submit()
        response = {"fingerprint": {"Python": "2.7"}, "machine": "host"}
        return SimpleNamespace(done=lambda: True, result=lambda timeout: response)


@pytest.mark.parametrize(
    ("join_time", "reply_time", "end_time", "slots"),
    [(0, 5, 5, {"worker": 1}), (0, math.inf, 120, {}), (math.inf, math.inf, 0, {})],
)
def test_rejection_does_not_end_the_wait_for_other_workers(join_time, reply_time, end_time, slots, monkeypatch):
    cluster = MixedCluster(join_time, reply_time)
    monkeypatch.setattr(worker_pool, "time", cluster)
    workers = worker_pool.WorkerPool(cluster, {}, {})
    (error,) = workers.wait_until_ready()
    assert error.startswith("host (old): Python is 2.7")
    assert workers.slots == slots
    assert cluster.now == pytest.approx(end_time, abs=1)
