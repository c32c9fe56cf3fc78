"""Fixtures for live tests, which require permission to create network namespaces."""

from __future__ import annotations

import pytest

from testbed.engines.host.checks import format_needs, unmet_needs
from testbed.engines.live.checks import needs
from testbed.engines.live.run_process import live_plan
from tests.support.live_run import make_run


@pytest.fixture(scope="session", autouse=True)
def host_support() -> None:
    """Skip the tests if the host cannot build the test network."""
    if missing := unmet_needs(needs([live_plan(make_run())])):
        pytest.skip(f"the live engine is unavailable:\n{format_needs(missing)}")
