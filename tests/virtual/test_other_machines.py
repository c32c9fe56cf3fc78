"""Tests of hosts and networks on which a guest or its network check used to fail."""

import json
import sysconfig
from pathlib import Path

import pytest

from testbed.engines.virtual.checks import check_boot
from tests.support.cli import run_without_report

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 20 ms, up: {bandwidth: 100 kbit/s}}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 1 s, target: 90%}
"""


def test_boots_with_a_library_path_that_exceeds_the_kernel_command_line(kernel, tmp_path, monkeypatch):
    library = tmp_path / "with space" / (sysconfig.get_config_var("INSTSONAME") or "libpython3.so")
    library.parent.mkdir()
    library.symlink_to(next(iter(sorted(Path(sysconfig.get_config_var("LIBDIR")).glob(library.name))), "/dev/null"))
    directories = [*(f"/opt/modules/{index:060}/lib" for index in range(100)), str(library.parent)]
    monkeypatch.setenv("LD_LIBRARY_PATH", ":".join(directories))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    check = check_boot(kernel)
    assert check.passed, check.detail


def test_falls_back_if_the_guest_cannot_boot(tmp_path):
    broken = tmp_path / "linux"
    broken.write_text("#!/bin/sh\necho 'check_sysemu: missing'\n")
    broken.chmod(0o755)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_without_report(tmp_path, "x.yaml", TESTBED_KERNEL=str(broken))
    assert result.returncode == 0, result.stderr
    assert "check_sysemu: missing" in result.stderr and "Falling back to the sim engine" in result.stderr
    assert [path.name for path in (tmp_path / "results").iterdir()] == ["x-sim"]
    assert run_without_report(tmp_path, "x.yaml", "--engine", "virtual", TESTBED_KERNEL=str(broken)).returncode == 2


def test_goodput_that_acks_limit_is_not_out_of_tolerance(kernel, tmp_path):
    """100 kbit/s carry 189 ACKs of 66 bytes per second. Each covers two segments, which allows 4.39 Mbit/s."""
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_without_report(tmp_path, "x.yaml", "--engine", "virtual")
    assert result.returncode == 0, result.stdout + result.stderr
    flows = json.loads((tmp_path / "results/x/ssgd/seed=1/fidelity.json").read_text())["goodputs"]
    (download,) = (flow for flow in flows if flow["target"] == "w1")
    assert download["expected"] is None and abs(download["measured"] / 4.39e6 - 1) < 0.02
