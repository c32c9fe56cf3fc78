"""Results do not depend on unrelated directories in the Python environment."""

import sys

import pytest

from testbed.spec.run import Container
from tests.support.guest import assert_equal_records
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive


def test_extra_site_packages_do_not_change_results(kernel, tmp_path, monkeypatch):
    """Each directory adds lookups to every import and a bind mount to every container."""
    run = make_small_run("ssgd", container=Container(""))
    (baseline,), _ = run_virtual(kernel, tmp_path / "baseline", [run])

    extra_dirs = [tmp_path / str(index) / "site-packages" for index in range(3)]
    for directory in extra_dirs:
        directory.mkdir(parents=True)
    monkeypatch.setattr(sys, "path", [*map(str, extra_dirs), *sys.path])
    (modified,), _ = run_virtual(kernel, tmp_path / "modified", [run])
    assert_equal_records(baseline, modified)
