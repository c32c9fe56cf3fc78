"""Selection of the cases of a parametrised test that `make test` runs."""

import platform
from collections.abc import Container, Iterable

import pytest

CORE = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")
CAN_RUN_GUEST = (platform.system(), platform.machine()) == ("Linux", "x86_64")
needs_guest_platform = pytest.mark.skipif(not CAN_RUN_GUEST, reason="the guest kernel needs Linux on x86-64")


def mark_exhaustive(cases: Iterable[object], keep: Container[object] = CORE) -> list[object]:
    """Mark the cases as exhaustive, except for those in `keep`."""
    return [pytest.param(case, marks=() if case in keep else pytest.mark.exhaustive) for case in cases]
