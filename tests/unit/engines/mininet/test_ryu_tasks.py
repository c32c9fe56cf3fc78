"""Tests for the replacements of Ryu's green threads."""

import pytest

from testbed.engines.mininet.sdn.ryu_compat import tasks
from tests.support.timeout import TIMEOUT


def test_timeout_interrupts_a_wait_once() -> None:
    timeout = tasks.Timeout(0.001)
    with pytest.raises(tasks.Timeout) as caught:
        tasks.Event().wait(TIMEOUT)
    assert caught.value is timeout
    assert tasks.Event().wait(0.001) is False


def test_kill_ends_a_sleeping_task() -> None:
    started = tasks.Event()
    steps = []

    def work() -> None:
        try:
            started.set()
            tasks.sleep(3600)
            steps.append("woke")
        finally:
            steps.append("ended")

    tasks.start_tasks()
    task = tasks.spawn(work)
    assert started.wait(TIMEOUT)
    task.kill()
    task.wait(TIMEOUT)
    assert steps == ["ended"]
