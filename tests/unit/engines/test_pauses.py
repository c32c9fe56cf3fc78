"""Only time in which a command is stopped is a pause, and not time in which it works."""

from __future__ import annotations

import time

import pytest

from testbed.engines.host import suspension
from testbed.engines.host.suspension import Pauses


def test_a_long_turn_is_a_pause_only_if_nothing_ran(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(suspension, "LONGEST_SLEEP", 0.05)
    found = Pauses()
    end = time.thread_time() + 0.2
    while time.thread_time() < end:
        pass
    assert found.since_last_turn() == 0
    time.sleep(0.2)
    assert found.since_last_turn() > 0.1
    assert found.since_last_turn() == 0
