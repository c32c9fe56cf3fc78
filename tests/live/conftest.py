"""Fixtures for live tests, which require permission to create network namespaces."""

import pytest

from testbed.engines.live.checks import check_requirements
from testbed.engines.live.run_process import plan_live_network
from testbed.system.checks import format_checks, get_failed_checks
from tests.support.live_run import make_run


@pytest.fixture(scope="session", autouse=True)
def host_support() -> None:
    """Skip the tests if the host cannot build the test network."""
    if missing := get_failed_checks(check_requirements([plan_live_network(make_run())])):
        pytest.skip(f"the live engine is unavailable:\n{format_checks(missing)}")
