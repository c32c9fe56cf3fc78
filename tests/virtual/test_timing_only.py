"""Tests of timing-only programs. Expected values follow from the sizes of the tensors."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from tests.support.cli import VENV_PATH, run_cli
from tests.support.orphans import ROOT

pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("kernel")]

PROGRAM = ROOT / "tests" / "support" / "programs" / "timing_only.py"
NETWORK = "network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 2 ms}}\n"
EXISTING = ("model.pt", "old.log", "linked.txt", "replaced.txt", "removed/a.txt", "renamed/a.txt")
COMPUTE = "compute: {flops: 1 TFLOP/s}\n"
MODEL, ACTIVATIONS, PRODUCT = 4 * 2 * 512 * 513, 4 * 256 * 512, 2 * 256 * 512 * 512 / 1e12
"""Bytes of the program's model and of a batch's activations, and seconds of one matrix product."""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("timing")


@pytest.fixture(scope="module")
def observed(kernel: Path, folder: Path) -> tuple[dict[str, Any], str]:
    """The first worker's report, and the testbed's messages."""
    for name in EXISTING:
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text("original")
    (folder / "link").symlink_to(folder / "linked.txt")
    shutil.copy(PROGRAM, folder / "train.py")
    (folder / "a.yaml").write_text(NETWORK + COMPUTE)
    result = run_cli(
        folder, "exec", "a.yaml", "--timing-only", "--cuda-as-cpu", "--", "python", "train.py", PATH=VENV_PATH
    )
    assert result.returncode == 0, result.stderr
    return json.loads(next(line[5:] for line in result.stdout.splitlines() if line.startswith("w1 | "))), result.stderr


def test_files_are_protected(observed: tuple[dict[str, Any], str], folder: Path) -> None:
    report, messages = observed
    (diverted,) = map(Path, re.findall(r"are in (\S+/timing-only/[\w-]+)", messages))
    try:
        for name in EXISTING:
            assert (folder / name).read_text() == "original"
        assert report["saved"] == {"log": "original, appended", "shape": [512, 512], "step": 7}
        assert sorted(path.name for path in (folder / "out").iterdir()) == ["new.log", "tokens.pt"]
        assert (folder / "out/new.log").read_text() == "new"
        assert (diverted / "old.log").read_text() == "original, appended"
        names = sorted(path.name for path in (diverted / "out").iterdir())
        assert names == ["best", "checkpoint-5", "last", "latest", "state.pkl"]
    finally:
        shutil.rmtree(diverted)


@pytest.mark.parametrize(
    ("name", "payload", "products"),
    [
        ("ddp", MODEL, 5),  # the input needs no gradient
        ("fsdp", MODEL, 5),  # half for the all-gather, half for the reduce-scatter
        ("tensor", ACTIVATIONS, 2.5),
        ("pipeline", 2 * ACTIVATIONS, 10),
        ("all_to_all", ACTIVATIONS, 0),
        ("broadcast", 2 * ACTIVATIONS, 0),
        ("all_reduce", 10_000_000, 0),
        ("inference", 0, 2),
    ],
)
def test_traffic_and_compute(observed: tuple[dict[str, Any], str], name: str, payload: int, products: float) -> None:
    sent, seconds = observed[0][name]
    assert 0 <= sent - payload < 1000  # gloo's barrier and small collectives
    assert seconds == pytest.approx(products * PRODUCT)


def test_values(observed: tuple[dict[str, Any], str]) -> None:
    report = observed[0]
    assert report["small"] == 1 + 2 and all(report["finite"]) and report["masked"] == [300, 512]
    assert report["memory"] < 1e9  # one tensor alone has 10 GB
    assert report["slice"] == [0.5, 0.5] and report["addresses"] == 500
    assert "do not model recv_any_source" in report["refusal"]


def test_warns_once_with_source_lines(observed: tuple[dict[str, Any], str]) -> None:
    warning, *others = (line for line in observed[1].splitlines() if line.startswith("warning:"))
    assert not any("skipped values" in line for line in others)
    assert any("of device memory, but an assumed 80 GiB GPU" in line for line in others)  # it holds 1 TB
    lines = [number for number, line in enumerate(PROGRAM.read_text().splitlines(), 1) if line.endswith("# warns")]
    assert [warning.count(f"train.py:{number} ") for number in lines] == [1, 1, 1] and "more" not in warning
    assert "Step time: " in observed[1] and "NCCL's ring" in observed[1]


def test_bandwidth_sweep(tmp_path: Path) -> None:
    shutil.copy(ROOT / "experiments" / "timing" / "transformer.py", tmp_path)
    command = "python transformer.py ddp --width 256 --layers 1 --vocabulary 4096 --batch-size 1 --length 256"
    (tmp_path / "a.yaml").write_text(
        f"{NETWORK}{COMPUTE}fidelity: {{flows: 0}}\nprograms: {{ddp: {{run: {command}, timing_only: true}}}}\n"
        "matrix: {network.links.bandwidth: [20 Mbit/s, 40 Mbit/s]}\n"
        "total_steps: 3600\nprices: {device_hour: 3, gb_between_sites: 0.5}\n"
    )
    result = run_cli(tmp_path, "run", "a.yaml", "--jobs", "1", PATH=VENV_PATH)
    assert result.returncode == 0 and "A step takes" in result.stdout, result.stderr
    frame = pd.read_csv(tmp_path / "results" / "a" / "sweep.csv")
    size = 2 * (2 * 4096 * 256 + 4 * 256**2 + 3 * 256 * 688 + 3 * 256)
    assert list(frame["bytes_between"]) == pytest.approx([2 * size] * 2, rel=1e-3)
    for time, rate in zip(frame["time"], (20e6, 40e6), strict=True):
        assert 1 < time / (8 * size / rate) < 2  # ACKs queue behind the data in the other direction
    assert list(frame["cost"]) == pytest.approx(list(2 * 3 * frame["time"] + 0.5 * 3600 * 2 * size / 1e9), rel=1e-3)
    assert "NCCL" in (tmp_path / "results" / "a" / "report.html").read_text()
    assert run_cli(tmp_path, "report", "results/a", "--target", "80%").returncode == 2
