"""Fixtures for tests that boot a guest kernel."""

import os
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from testbed.compute.service import ComputeService
from testbed.engines.virtual import engine
from testbed.engines.virtual.kernel.lookup import find_kernel
from tests.support.guest import RunInGuest, boot
from tests.support.marks import CAN_RUN_GUEST
from tests.support.shared_service import ServiceCache


@pytest.fixture(scope="session")
def kernel() -> Path:
    """Path of the guest kernel. Skips the test if it is missing, unless TESTBED_REQUIRE_KERNEL is set."""
    if not CAN_RUN_GUEST:
        pytest.skip("the guest kernel needs Linux on x86-64")
    path = find_kernel()
    if path is None and os.environ.get("TESTBED_REQUIRE_KERNEL"):
        pytest.fail("the guest kernel is not built, and make test should have built it")
    if path is None:
        pytest.skip("the guest kernel is not built: make setup")
    return path


@pytest.fixture(scope="package", autouse=True)
def service_cache() -> Iterator[ServiceCache]:
    """Let the engines in this process share a compute service and one check of the bytecode, as a sweep's runs do."""
    services = ServiceCache()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(engine, "ComputeService", services.start)
        patch.setattr(engine, "compile_project", cache(engine.compile_project))
        yield services
    services.close()


@pytest.fixture(scope="module")
def private_services(service_cache: ServiceCache) -> Iterator[None]:
    """Give each engine of a module its own compute service, for tests that depend on its start or its end."""
    service_cache.close()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(engine, "ComputeService", ComputeService)
        yield


@pytest.fixture
def run_in_guest(kernel: Path, tmp_path: Path) -> Iterator[RunInGuest]:
    """Function that runs a Python script in a guest and returns its last line of JSON output."""
    yield lambda script, *arguments: boot(kernel, tmp_path, script, *arguments)
