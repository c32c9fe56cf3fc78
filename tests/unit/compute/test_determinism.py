"""Tests for reproducible floating-point results across machines."""

import json
import os
import platform
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from testbed.compute.determinism import DETERMINISTIC_ENV
from testbed.engines.inputs import describe_inputs
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.record.provenance.pooling import FinishedRun, diff_shared_code, find_pooling_conflict
from testbed.record.run_dir import RunDir
from testbed.runner.cluster.fingerprint import NUMERICS_KEY, find_mismatch
from testbed.runner.executor import LocalExecutor
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, ProgramSpec, RunSpec, TorchConfig, Workload
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

HAS_AVX2 = " avx2 " in Path("/proc/cpuinfo").read_text()


def test_convolutions_use_only_avx2() -> None:
    """Check the instruction set and convolution kernels in oneDNN's verbose log."""
    if not HAS_AVX2:
        pytest.skip("requires AVX2")
    log = subprocess.run(
        [sys.executable, "-m", "testbed.compute.numerics_fingerprint"],
        env={**os.environ, **DETERMINISTIC_ENV, "ONEDNN_VERBOSE": "1"},
        capture_output=True, text=True, timeout=TIMEOUT, check=True,
    ).stdout  # fmt: skip
    assert re.findall(r"info,cpu,isa:(.*)", log) == ["Intel AVX2"]
    kernels = re.findall(r"exec,cpu,convolution,([^,]+)", log)
    assert len(kernels) >= 8  # 2 networks x 2 convolutions x (forward, backward)
    assert not [kernel for kernel in kernels if "avx512" in kernel or "amx" in kernel]


def test_fingerprint_mismatch_is_reported() -> None:
    local = {NUMERICS_KEY: "0de85eef82a6"}
    assert find_mismatch(local, local) == ""
    message = find_mismatch(local, {NUMERICS_KEY: "c4342b1aa61d"})
    assert message.startswith(f"{NUMERICS_KEY} is c4342b1aa61d on the worker but 0de85eef82a6 locally; ")
    assert "the same CPU type" in message


@pytest.mark.skipif(not HAS_AVX2, reason="requires AVX2")
def test_avx2_is_forced_only_if_the_cpu_has_it() -> None:
    """The tunable hides AVX2 from glibc but not from /proc, as an emulator does."""
    script = "from testbed.compute.determinism import DETERMINISTIC_ENV; print(*DETERMINISTIC_ENV)"
    env = {**os.environ, "GLIBC_TUNABLES": "glibc.cpu.hwcaps=-AVX2"}
    names = subprocess.check_output([sys.executable, "-c", script], env=env, text=True, timeout=TIMEOUT).split()
    forcing = {"ATEN_CPU_CAPABILITY", "OPENBLAS_CORETYPE", "ONEDNN_MAX_CPU_ISA"}
    assert forcing <= DETERMINISTIC_ENV.keys() and forcing.isdisjoint(names) and "OMP_NUM_THREADS" in names


def test_matrix_products_do_not_depend_on_alignment() -> None:
    torch.manual_seed(1)
    matrix, results = torch.randn(33, 77), set()
    for offset in range(8):
        shifted = torch.empty(matrix.numel() + offset)[offset:].view_as(matrix).copy_(matrix)
        results.add((shifted @ shifted.T).numpy().tobytes() + (shifted @ shifted[0]).numpy().tobytes())
    assert len(results) == 1


@pytest.mark.skipif(not HAS_AVX2, reason="requires AVX2")
def test_arithmetic_is_applied_recorded_and_not_pooled(tmp_path: Path) -> None:
    """The model reports the mode in which MKL multiplies its matrices."""
    (tmp_path / "net.py").write_text(
        "import os, torch\n"
        "class Net(torch.nn.Linear):\n"
        "    def __init__(self): super().__init__(64, 10)\n"
        "    def forward(self, x):\n"
        f"        open('{tmp_path}/' + os.environ['MKL_CBWR'], 'w').close()\n"
        "        return super().forward(x.flatten(1))\n"
    )
    work = []
    for seed, arithmetic in enumerate(("portable", "native")):
        workload = Workload("digits", f"{tmp_path}/net.py:Net", 8, 0.1)
        run = replace(make_run("fedavg"), seed=seed, workload=workload, torch=TorchConfig(arithmetic=arithmetic))
        work.append((run, RunDir.for_run(tmp_path, run)))
    assert LocalExecutor(None, 1, TIMEOUT).run(work, lambda _: None, keep_going=False) == 0
    assert (tmp_path / "COMPATIBLE").exists() and (tmp_path / "AUTO").exists()
    portable, native = (FinishedRun(run, folder.read_provenance(run), 0) for run, folder in work)
    assert "arithmetic avx2 -> native avx" in find_pooling_conflict(portable, native)
    run, folder = work[0]
    stored = json.loads((folder.path / "env.json").read_text())
    del stored["arithmetic"], stored["code"]["arithmetic"]  # as versions without the setting wrote it
    (folder.path / "env.json").write_text(json.dumps(stored))
    earlier = FinishedRun(replace(run, torch=TorchConfig()), folder.read_provenance(run), 0)
    assert find_pooling_conflict(earlier, portable) == "" != find_pooling_conflict(earlier, native)


def test_numpy_models_are_portable_with_either_setting() -> None:
    assert describe_inputs(make_run("fedavg"))["arithmetic"] == ("avx2" if HAS_AVX2 else platform.machine())


def make_run(algorithm: str) -> RunSpec:
    network = star([(Channel(20e6, 0.01), Channel(20e6, 0.01))] * 2)
    workload, horizon = Workload("digits", "mlp", 8, 0.1), Horizon(0.5, 0.5, 0.8)
    return RunSpec(
        "x", AlgorithmConfig(algorithm, algorithm), 1, network, Tcp(), workload, Compute(0.02), horizon, "sim"
    )


def test_arithmetic_is_not_compared_between_a_program_and_an_algorithm() -> None:
    run = make_run("fedavg")
    program = replace(run, algorithm=replace(run.algorithm, programs=(ProgramSpec("true"),)))
    native = FinishedRun(run, {"arithmetic": "native avx2"}, 0)
    assert diff_shared_code(native, FinishedRun(program, {"arithmetic": "avx2"}, 0)) == []
    assert diff_shared_code(native, FinishedRun(run, {"arithmetic": "avx2"}, 0)) == ["arithmetic native avx2 -> avx2"]


@pytest.mark.skipif(not HAS_AVX2, reason="requires AVX2")
def test_numpy_silently_disables_all_of_avx512() -> None:
    script = "import json, numpy; print(json.dumps(numpy.show_config('dicts')['SIMD Extensions'].get('found', [])))"
    command = [sys.executable, "-W", "error", "-c", script]
    features = json.loads(subprocess.check_output(command, env=os.environ | DETERMINISTIC_ENV, timeout=TIMEOUT))
    assert [name for name in features if name == "X86_V4" or name.startswith("AVX512")] == []
