"""Tests of suspension detection."""

import time

import pytest

from testbed.system import suspension
from testbed.system.suspension import SuspensionDetector


def test_counts_sleep_but_not_cpu_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(suspension, "MAX_SLEEP", 0.05)
    detector = SuspensionDetector()
    end = time.thread_time() + 0.2
    while time.thread_time() < end:
        pass
    assert detector.poll() == 0
    time.sleep(0.2)
    assert detector.poll() > 0.1
    assert detector.poll() == 0
