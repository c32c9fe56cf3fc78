"""Tests that an algorithm's own NumPy code gives the same bits on both engines, whatever the CPU offers beyond AVX2."""

import os
import subprocess
import sys

import pytest

from testbed.compute.determinism import DETERMINISTIC_ENV, get_instruction_set
from tests.support.cli import run_without_report
from tests.support.timeout import TIMEOUT

pytestmark = [pytest.mark.exhaustive, pytest.mark.skipif(get_instruction_set() != "avx2", reason="requires AVX2")]

DIGEST = """
import hashlib
import numpy as np

def compute_digest():
    matrix = np.random.default_rng(1).random((70, 70))
    values = [matrix @ matrix, np.linalg.eigvalsh(matrix), np.exp(matrix), np.argpartition(matrix.ravel(), 99)]
    return hashlib.sha256(b"".join(value.tobytes() for value in values)).hexdigest()[:16]
"""
ALGORITHM = """
from algorithms.fedavg import FedAvg

class Mine(FedAvg):
    async def worker(self, node):
        print("digest", compute_digest())
        await super().worker(node)
"""
EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
algorithms: [./mine.py]
horizon: {time: 0.5 s, evaluate_every: 0.5 s, target: 90%}
"""
AVX512 = "X86_V4 AVX512F AVX512_SKX AVX512_ICL AVX512_SPR"
HASWELL = {"OPENBLAS_CORETYPE": "Haswell", "NPY_DISABLE_CPU_FEATURES": AVX512}
OLDER_KERNELS = HASWELL | {"OPENBLAS_CORETYPE": "Nehalem", "GLIBC_TUNABLES": "glibc.cpu.hwcaps=-AVX512F,-AVX512DQ"}


def compute_plain_digest(features: dict[str, str]) -> str:
    command = [sys.executable, "-c", DIGEST + "print(compute_digest())"]
    return subprocess.check_output(command, env=os.environ | features, text=True, timeout=TIMEOUT).strip()


@pytest.fixture(scope="module")
def expected() -> str:
    digest = compute_plain_digest(HASWELL)
    assert digest != compute_plain_digest(OLDER_KERNELS)
    return digest


@pytest.mark.parametrize("features", [{}, OLDER_KERNELS], ids=["all features", "older kernels"])
@pytest.mark.parametrize("engine", ["virtual", "sim"])
def test_algorithms_compute_as_on_haswell(kernel, expected, engine, features, tmp_path, monkeypatch):
    for name in DETERMINISTIC_ENV:
        monkeypatch.delenv(name)
    (tmp_path / "mine.py").write_text(DIGEST + ALGORITHM)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_without_report(tmp_path, "x.yaml", "--engine", engine, **features)
    assert result.returncode == 0, result.stdout + result.stderr
    logs = (tmp_path / "results").glob("*/mine/seed=1/**/*.log")
    assert f"digest {expected}" in "".join(log.read_text() for log in logs)
