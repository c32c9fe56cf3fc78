"""`testbed doctor` and the results name the kernel's release and compiler, as its build recorded them."""

import json

import pytest

from testbed.engines.virtual.checks import check_kernel
from testbed.engines.virtual.kernel.lookup import read_metadata
from tests.support.cli import run_cli

EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
algorithms: [fedavg]
horizon: {time: 0.5 s, target: 90%}
"""


@pytest.fixture
def build(kernel):
    """The release and the compiler in `build.json`."""
    metadata = read_metadata(kernel)
    if not metadata:
        pytest.skip("the kernel has no build.json")
    return metadata["version"], metadata["tools"][0]


def test_doctor_names_the_build(build):
    release, compiler = build
    assert check_kernel().detail == f"{release} built with {compiler}"


@pytest.mark.slow
def test_results_name_the_build(build, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", "virtual")
    assert result.returncode == 0, result.stdout + result.stderr
    entry = json.loads((tmp_path / "results/x/fedavg/seed=1/env.json").read_text())["kernel"]
    assert (entry["release"], entry["compiler"]) == build
    report = (tmp_path / "results/x/report.html").read_text()
    assert all(name in report for name in build)
