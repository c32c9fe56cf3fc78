"""Fixtures for tests that boot a guest kernel."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.engines.virtual.kernel.lookup import find_kernel
from tests.support.guest import RunInGuest, boot


@pytest.fixture(scope="session")
def kernel() -> Path:
    """Path of the guest kernel. Skips the test if it is missing, unless TESTBED_REQUIRE_KERNEL is set."""
    path = find_kernel()
    if path is None and os.environ.get("TESTBED_REQUIRE_KERNEL"):
        pytest.fail("the guest kernel is not built, and make test should have built it")
    if path is None:
        pytest.skip("the guest kernel is not built: make setup")
    return path


@pytest.fixture
def run_in_guest(kernel: Path, tmp_path: Path) -> Iterator[RunInGuest]:
    """Function that runs a Python script in a guest and returns its last line of JSON output."""
    yield lambda script, *arguments: boot(kernel, tmp_path, script, *arguments)
