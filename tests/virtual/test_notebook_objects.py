"""A notebook's objects in guests, and in compute processes that serve several runs."""

from pathlib import Path

import pytest

pytestmark = pytest.mark.exhaustive


def test_every_seed_starts_from_the_module(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from tests.support.notebook import run_in_new_kernel  # `make test` collects this file, but lacks Jupyter

    monkeypatch.setenv("TESTBED_KERNEL", str(kernel))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    run_in_new_kernel(tmp_path, "assert run('virtual', algorithms=[Shrink]) == ['shrink']", "check_weights()")
