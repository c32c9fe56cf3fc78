"""Tests for programs and workers in container images."""

import json
import sys
from pathlib import Path
from sysconfig import get_path

import numpy as np
import pytest

from testbed.record.tables import read_rows
from testbed.spec.run import Container
from tests.support.cli import run_cli
from tests.support.image_archive import build_host_layer, build_layer, read_executables, read_libraries, write_archive
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
workers: {container: {image: images/test.tar, memory: 300 MB}}
"""
PROGRAMS = ("sh", "cat", "ls", "nsenter", "sleep", "unshare")
SCRIPT = """
read name </proc/sys/kernel/hostname
echo $name $GREETING $(ulimit -d) $(cat /both) $(ls /upper /lower /mine 2>/dev/null)
echo $name >/mine; cat /proc/sys/kernel/random/boot_id >$name.boot; echo $name >$name.txt; sleep 1
ssh w2 cat /mine
"""


@pytest.fixture
def workdir(tmp_path: Path, kernel: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    lower = build_layer({**read_executables(*PROGRAMS), "lower": b"", "both": b"lower"})
    upper = build_layer({"lower": None, "upper": b"", "both": b"upper"})
    (tmp_path / "images").mkdir()
    write_archive(tmp_path / "images/test.tar", [lower, upper], ["GREETING=hello"])
    (tmp_path / "net.yaml").write_text(EXPERIMENT)
    (tmp_path / "script.sh").write_text(SCRIPT)
    monkeypatch.setenv("TESTBED_KERNEL", str(kernel))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path


def test_timing_only_protects_the_working_directory(workdir: Path) -> None:
    (workdir / "w1.txt").write_text("original")
    result = run_cli(workdir, "exec", "net.yaml", "--timing-only", "--", "sh", "script.sh")
    assert result.returncode == 0, result.stderr
    assert (workdir / "w1.txt").read_text() == "original"
    assert (workdir / "w2.txt").read_text() == "w2\n"
    assert [file.read_text() for file in workdir.glob("cache/*/timing-only/*/w1.txt")] == ["w1\n"]


def test_hosts_have_private_file_systems(workdir: Path) -> None:
    # ulimit reports the 300 MB limit in KiB.
    for _ in range(2):  # the first run must not modify the image
        result = run_cli(workdir, "exec", "net.yaml", "--", "sh", "script.sh")
        assert (result.returncode, result.stdout.splitlines()) == (
            0, ["w1 | w1 hello 292968 upper /upper", "w2 | w2 hello 292968 upper /upper", "w1 | w2", "w2 | w2"],
        ), result.stderr  # fmt: skip
        assert (workdir / "w1.txt").read_text() == "w1\n"
        assert (workdir / "w1.boot").read_text() != (workdir / "w2.boot").read_text()
    (root,) = (path for path in (workdir / "cache/wan-testbed/images").iterdir() if path.is_dir())
    assert {path.name for path in root.iterdir()} == {"bin", "both", "lib", "lib64", "upper"}


def test_containers_survive_outages(workdir: Path) -> None:
    outages = "{w1: {at: 0.5 s, duration: 1 s, kind: silent}, w2: {at: 0.5 s, duration: 3 s, kind: pause}}"
    (workdir / "net.yaml").write_text(f"{EXPERIMENT}failures: {outages}\n")
    result = run_cli(workdir, "exec", "net.yaml", "--", "sh", "-c", "echo start >>/mine; sleep 1; echo $(cat /mine)")
    assert result.stdout.splitlines() == ["w1 | start start", "w2 | start"], result.stderr


@pytest.mark.parametrize(
    ("image", "args", "message"),
    [
        ("images/test.tar", ("grep",), "image FOLDER/images/test.tar: grep not found; "),
        ("./images/test.tar", ("./script.sh",), "./script.sh is not executable; "),
        ("./other", ("ls",), "image FOLDER/other not found; create one with: docker save NAME -o image.tar"),
    ],
)
def test_reports_missing_image_or_program(workdir: Path, image: str, args: tuple[str, ...], message: str) -> None:
    (workdir / "net.yaml").write_text(EXPERIMENT.replace("images/test.tar", image))
    result = run_cli(workdir, "exec", "net.yaml", "--", *args)
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr.replace(str(workdir), "FOLDER").startswith(message)


def build_python_image(archive: Path, *modules: str) -> Container:
    """Build a minimal image with the host's Python and the given modules."""
    python, library = Path(sys.executable).resolve(), Path(get_path("stdlib"))
    packages = Path(np.__file__).parents[1]
    dependencies = read_libraries(python, *library.glob("lib-dynload/*.so"), *packages.glob("numpy/**/*.so"))
    layers = [
        build_layer({**dependencies, "bin/python": str(python)}),
        build_host_layer({str(python): python, str(library): library}),
        build_host_layer({f"packages/{path.name}": path for module in modules for path in packages.glob(f"{module}*")}),
    ]
    return Container(str(write_archive(archive, layers, ["PATH=/bin", "PYTHONPATH=/packages"])), memory=300_000_000)


def test_image_does_not_change_training(workdir: Path, kernel: Path) -> None:
    image = build_python_image(workdir / "python.tar", "numpy", "annotated_types")
    plain, contained = (
        run_virtual(kernel, workdir / name, [make_small_run("fedavg", container=container)])[0][0]
        for name, container in (("plain", None), ("contained", image))
    )
    assert (plain.failure, contained.failure) == (None, None)
    expected, actual = (read_rows(workdir.table_path("metrics")) for workdir in (plain, contained))
    assert len(expected) > 3
    for name, tolerance in (("accuracy", 0), ("loss", 0), ("version", 0), ("time", 1e-3)):
        assert [row[name] for row in actual] == pytest.approx([row[name] for row in expected], rel=0, abs=tolerance)
    environment = json.loads((contained.path / "env.json").read_text())
    assert environment["image"]["numpy"] == environment["packages"]["numpy"]


def test_reports_missing_library(workdir: Path, kernel: Path) -> None:
    image = build_python_image(workdir / "python.tar", "numpy")
    (run,), _ = run_virtual(kernel, workdir / "results", [make_small_run(container=image)])
    message = f"RunError: workers cannot run in {image.image}: annotated_types is not installed; "
    assert (run.failure or "").startswith(message)


def test_rejects_image_without_python(workdir: Path) -> None:
    experiment = {
        "workload": "{data: digits, model: softmax, batch_size: 32, lr: 0.1}", "compute": "{step: 20 ms}",
        "algorithms": "[fedavg]", "horizon": "{time: 4 s, evaluate_every: 1 s, target: 50%}",
    }  # fmt: skip
    (workdir / "net.yaml").write_text(EXPERIMENT + "".join(f"{key}: {value}\n" for key, value in experiment.items()))
    result = run_cli(workdir, "run", "net.yaml")
    assert result.returncode == 2 and f"image {workdir}/images/test.tar: python not found" in result.stderr
    assert not (workdir / "results").exists()
