"""These tests need a kernel that lets this user make networks; on others they are skipped, with the reason."""

from __future__ import annotations

import pytest

from testbed.engines.host.checks import format_needs, unmet_needs
from testbed.engines.live.checks import needs
from testbed.engines.live.run_process import live_plan
from tests.live.small import small


@pytest.fixture(scope="session", autouse=True)
def networks_can_be_made() -> None:
    """On this machine, by this user, as far as the small experiment needs it."""
    if missing := unmet_needs(needs([live_plan(small())])):
        pytest.skip(f"the live engine does not work here:\n{format_needs(missing)}")
