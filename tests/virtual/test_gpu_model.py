"""Tests of the GPU that timing-only programs are charged on. Expected values follow from the sizes of the tensors."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli import VENV_PATH, run_cli
from tests.support.orphans import ROOT

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network:
  sites: {a: {hosts: [w1]}, b: {hosts: [w2]}}
  links: [{between: [a, b], bandwidth: 100 Mbit/s, rtt: 1 ms, queue: 10 MB}]
  tcp: {slow_start_after_idle: false}
compute: {device: ./gpu.yaml}
"""
PROFILE = """
device: Test GPU
gpu:
  flops: {float32: 200 GFLOP/s, tf32: 400 GFLOP/s, bfloat16: 800 GFLOP/s, float8: 1600 GFLOP/s}
  memory: 10 GB
  memory_bandwidth: 2000 GB/s
  host_bandwidth: 10 GB/s
  utilisation: 50%
"""
PRODUCT = 2 * 2000**3 / 100e9
ATTENTION = 4 * 8 * 512 * 512 * 64 / 400e9
MATRIX_BYTES = 4 * 2000**2
ALL_REDUCE = 8 * 4 * 512**2 / 100e6
"""Seconds for one layer's weights at the link's rate."""


@pytest.fixture(scope="module")
def observed(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> tuple[dict[str, Any], str]:
    """The first worker's report, and the testbed's messages."""
    folder = tmp_path_factory.mktemp("gpu")
    shutil.copy(ROOT / "tests/support/programs/gpu_model.py", folder)
    (folder / "a.yaml").write_text(EXPERIMENT)
    (folder / "gpu.yaml").write_text(PROFILE)
    arguments = ("exec", "a.yaml", "--timing-only", "--cuda-as-cpu", "--", "python", "gpu_model.py")
    result = run_cli(folder, *arguments, PATH=VENV_PATH)
    assert result.returncode == 0, result.stderr
    return json.loads(next(line[5:] for line in result.stdout.splitlines() if line.startswith("w1 | "))), result.stderr


@pytest.mark.parametrize(
    ("name", "seconds"),
    [
        ("float32", PRODUCT),
        ("tf32", PRODUCT / 2),
        ("bfloat16", PRODUCT / 4),
        ("float8", PRODUCT / 8),
        ("attention", ATTENTION),
        ("causal", ATTENTION * 513 / 1024),
        ("flex", 3.5 * ATTENTION * 10 / 16),  # both passes, on the lower triangle of 4 x 4 blocks
        ("adamw", 7 * MATRIX_BYTES / 1e12),  # reads four tensors and writes three
        ("round trip", 2 * MATRIX_BYTES / 10e9),
        ("offload", MATRIX_BYTES / 10e9),
    ],
)
def test_operator_time(observed: tuple[dict[str, Any], str], name: str, seconds: float) -> None:
    assert observed[0][name] == pytest.approx(seconds)


@pytest.mark.parametrize("method", ["fsdp1", "fsdp2", "hsdp"])
def test_sharding_hides_all_but_the_outer_layers(observed: tuple[dict[str, Any], str], method: str) -> None:
    compute = 6 * 3 * (2 * 16384 * 512**2) / 100e9
    exposed = (observed[0][method] - compute) / ALL_REDUCE
    assert 0.9 < exposed < 3  # without overlap: 6 for HSDP and 9 for FSDP


def test_streams_overlap_unless_they_wait(observed: tuple[dict[str, Any], str]) -> None:
    assert observed[0]["beside"] == pytest.approx(PRODUCT, rel=0.02)
    assert 0.9 < (observed[0]["between"] - 2 * PRODUCT) / ALL_REDUCE < 2


def test_memory_and_warnings(observed: tuple[dict[str, Any], str]) -> None:
    report, messages = observed
    assert report["memory"] == [8e9, 12e9]
    assert report["queued memory"] <= 0  # FSDP would otherwise appear to hold the whole model
    assert "GB of device memory, but the Test GPU has 10.0 GB" in messages
    assert "large operators is not charged: linalg_qr;" in messages
    assert messages.count("fusion of torch.compile is not modelled") == 1
    assert "skipped values" not in messages  # `trunc_normal_` tests its samples
