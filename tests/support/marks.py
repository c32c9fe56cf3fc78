"""Selection of the cases of a parametrised test that `make test` runs."""

from __future__ import annotations

from collections.abc import Container, Iterable

import pytest

CORE = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")


def mark_exhaustive(cases: Iterable[object], keep: Container[object] = CORE) -> list[object]:
    """Mark the cases as exhaustive, except for those in `keep`."""
    return [pytest.param(case, marks=() if case in keep else pytest.mark.exhaustive) for case in cases]
