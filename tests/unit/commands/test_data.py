"""Tests for `testbed data`, its download clients and the setup script that calls it."""

import gzip
import hashlib
import shutil
import sys
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.errors import UserError
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.cache import get_array_path, load_or_build_array
from testbed.workload.datasets.download import run_downloader
from testbed.workload.datasets.idx import IDX_NAMES
from testbed.workload.datasets.mnist import read_mnist
from testbed.workload.datasets.registry import DATASETS, INSTALLERS, install_dataset, load_dataset
from tests.support.cli import run_cli
from tests.unit.test_setup import SETUP, FakeMachine


def test_list_shows_all_datasets_and_install_hints(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "data", "list", XDG_CACHE_HOME=str(tmp_path))
    assert (result.returncode, result.stderr) == (0, "")
    table, *missing = result.stdout.split("\n\n")
    rows = [line.split() for line in table.splitlines()[1:] if not line.startswith(" ")]
    assert [row[0] for row in rows] == list(DATASETS)
    assert rows[1][1:] == ["images", "1", "x", "28", "x", "28", "10", "60,000"]
    assert max(map(len, table.splitlines())) <= 80
    assert "mnist is not installed; get it with: testbed data get mnist" in missing


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["minst"], '"minst" is not a dataset; did you mean "mnist"?'),
        (["mnist", "--from", "none.tgz"], "none.tgz does not exist; check the path"),
        (["mnist", "cifar10", "--from", "."], "--from requires exactly one dataset"),
        (["digits", "--from", "."], "digits is not read from files; omit --from"),
        (["mnist", "--from", "x.txt"], "x.txt: not a directory, tar archive or zip archive; get train-images"),
        (["./none.py:load"], "none.py; check the path"),
    ],
)
def test_get_rejects_invalid_input_in_one_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str], message: str
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    Path("x.txt").write_text("MNIST")
    result = CliRunner().invoke(app, ["data", "get", *arguments])
    assert isinstance(result.exception, UserError) and result.stdout == ""
    assert message in str(result.exception) and "\n" not in str(result.exception)


def test_get_continues_after_error(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "data", "get", "minst", "linear")
    assert (result.returncode, result.stdout) == (2, "linear is already installed\n")
    assert result.stderr.startswith('"minst" is not a dataset') and len(result.stderr.splitlines()) == 1


def test_get_describes_custom_dataset(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "mine.py").write_text(
        "def load():\n    x, y = [[1.0, 2.0]] * 3, [0, 1, 1]\n"
        "    return dict(train_inputs=x, train_labels=y, test_inputs=x, test_labels=y)\n"
    )
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(app, ["data", "get", "./mine.py:load"])
    assert result.stdout == f"{tmp_path}/mine.py:load: 3 training samples, numbers of 2 in 2 classes\n"


def test_mnist_rejects_checksum_mismatch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for name in IDX_NAMES:
        (tmp_path / f"{name}.gz").write_bytes(gzip.compress(b"\0\0\x08\x01\0\0\0\x01\x05"))
    with pytest.raises(
        DatasetError, match=f"{IDX_NAMES[0]} is corrupt or modified .checksum mismatch.; get train-images"
    ):
        install_dataset("mnist", tmp_path)


def test_mnist_accepts_7zip_file_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """7-Zip extracts train-images-idx3-ubyte.gz under its embedded name, train-images.idx3-ubyte."""
    files = [b"\0\0\x08\x01\0\0\0\x01" + bytes([number]) for number in range(4)]
    monkeypatch.setattr("testbed.workload.datasets.mnist.MD5", [hashlib.md5(data).hexdigest() for data in files])
    for name, content in zip(IDX_NAMES, files, strict=True):
        (tmp_path / name.replace("-idx", ".idx")).write_bytes(content)
    assert [int(array[0]) for array in read_mnist(tmp_path).values()] == [0, 1, 2, 3]
    (tmp_path / IDX_NAMES[0]).write_bytes(b"truncated")  # an intact copy also exists
    assert [int(array[0]) for array in read_mnist(tmp_path).values()] == [0, 1, 2, 3]


def test_detects_corrupt_cache_before_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = DATASETS["mnist"]
    if source.check():
        pytest.skip(source.check())
    inputs = load_dataset("mnist").test_inputs
    assert inputs.shape == (10_000, 28, 28)
    assert inputs.mean() / 255 == pytest.approx(0.1325, abs=1e-4)  # the published mean of the test set
    shutil.copytree(get_array_path("mnist/test_inputs").parent, tmp_path / "wan-testbed" / "data" / "mnist")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    assert source.check() == ""
    corrupt = tmp_path / "wan-testbed" / "data" / "mnist" / "test_labels.npy"
    corrupt.write_bytes(corrupt.read_bytes()[:-1])
    assert source.check() == f"{corrupt} is corrupt; get it with: testbed data get mnist"


def test_rebuilds_corrupt_cached_array(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    assert load_or_build_array("x", lambda: np.arange(9)).tolist() == list(range(9))
    get_array_path("x").write_bytes(get_array_path("x").read_bytes()[:-1])
    assert load_or_build_array("x", lambda: np.arange(8)).tolist() == list(range(8))
    assert load_or_build_array("x", lambda: np.arange(7)).tolist() == list(range(8))


def test_download_error_quotes_client_output(tmp_path: Path) -> None:
    script = "import sys; sys.exit('warning: slow\\nnpm error code E404\\nnpm error more\\nsee the log')"
    with pytest.raises(ValueError, match=r"download failed \(npm error code E404\); check the network"):
        run_downloader([sys.executable, "-c", script], tmp_path)
    with pytest.raises(ValueError, match="nowhere is not installed; install it"):
        run_downloader(["nowhere"], tmp_path)


def test_setup_skips_unavailable_datasets(tmp_path: Path) -> None:
    machine = FakeMachine(tmp_path)
    script = tmp_path / "project" / "testbed" / "setup" / "data.sh"
    shutil.copytree(SETUP, script.parent)
    stub = tmp_path / "project" / ".venv" / "bin" / "testbed"
    stub.parent.mkdir(parents=True)

    def run_setup(output: str, code: int) -> list[str]:
        stub.write_text(f"#!/bin/sh\necho '{output}'\nexit {code}\n")
        stub.chmod(0o755)
        result = machine.run(script)
        assert (result.returncode, result.stderr) == (0, "")
        return [" ".join(line.split()[1:3]) for line in result.stdout.splitlines()]

    assert run_setup("mnist is already installed\nshakespeare is already installed", 0) == ["up to"]
    assert run_setup("mnist: 60,000 training samples, images", 0)[0].startswith("installed")
    skipped = run_setup("mnist: cannot download\nshakespeare is already installed", 2)
    assert skipped[0] == "skipped mnist:" and skipped[1].startswith("incomplete")


def test_every_origin_has_a_dataset() -> None:
    assert set(INSTALLERS) <= set(DATASETS)
