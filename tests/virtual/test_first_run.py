"""Tests that the first emulated run builds the guest kernel."""

import io
import json

import pytest

import testbed as tb
from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.engines.virtual.kernel.progress import build_with_progress
from tests.support.cli import call_without_report
from tests.support.cli_cases import EXPERIMENT
from tests.unit.engines.virtual.kernel.test_build import create_tarball, installed  # noqa: F401

pytestmark = pytest.mark.exhaustive


def test_first_run_builds_the_kernel_and_emulates(kernel, installed, tmp_path, capsys):  # noqa: F811
    create_tarball(installed, f"cp {kernel} linux")  # a source tree that compiles instantly
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("1..3", "[1]").replace("time: 10 s", "time: 1 s"))
    assert find_kernel() is None
    call_without_report(tb.run, tmp_path / "x.yaml", results=tmp_path / "results", progress=False)
    assert "kernel       compiling" in capsys.readouterr().err
    metadata = json.loads((tmp_path / "results/x/ssgd/seed=1/env.json").read_text())
    assert metadata["kernel"]["path"] == str(find_kernel()) != str(kernel)


def test_progress_bar_keeps_skipped_sources_visible(installed, tmp_path):  # noqa: F811
    class Terminal(io.StringIO):
        def isatty(self):
            return True

    create_tarball(installed, "cp /bin/true linux")
    (tmp_path / "[red].tar").write_text("not an archive")
    build_with_progress(source=tmp_path / "[red].tar", file=(terminal := Terminal()))
    assert f"skipped {tmp_path}/[red].tar: tar exited with code 2" in terminal.getvalue()
