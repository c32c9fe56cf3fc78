"""Tests of machines that cannot emulate: the fallback to the sim engine, and the commands that must still work."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cli import run_cli
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

ROOT = Path(__file__).parents[3]
MACOS = {"PYTHONPATH": f"{ROOT / 'tests/support/macos'}:{ROOT}"}
EXPERIMENT = """
name: default
network: {preset: star, workers: 3, links: {bandwidth: 5 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms, slowdown: {w3: 4}}
algorithms: [nbsync, {netmax: {period: 2}}, ssgd]
horizon: {time: 6 s, evaluate_every: 1 s, target: 80%}
engine: virtual
"""
SERVE = """
import subprocess, sys
from pathlib import Path
from urllib.request import urlopen
from testbed.record.progress_file import BatchProcess
from tests.support.web_server import serve_results

with serve_results(Path("results")) as url:
    assert "default-sim" in urlopen(url, timeout=60).read().decode()
child = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
owner = BatchProcess.from_pid(child.pid, 1)
assert owner.is_alive
child.communicate(b"\\n")
assert not owner.is_alive
"""


def run_on_macos(cwd, *arguments):
    command = [sys.executable, *arguments]
    env = {**os.environ, **MACOS}
    return subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)


@pytest.fixture(scope="module")
def macos_run(tmp_path_factory):
    cwd = tmp_path_factory.mktemp("macos")
    (cwd / "x.yaml").write_text(EXPERIMENT)
    return cwd, run_on_macos(cwd, "-m", "testbed", "run", "x.yaml")


def test_macos_falls_back_to_sim_and_says_why(macos_run):
    cwd, result = macos_run
    assert result.returncode == 0, result.stderr
    assert "requires Linux on x86-64, but this is macOS on arm64\nFalling back to the sim engine." in result.stderr
    assert result.stderr.splitlines()[-1].startswith("results/default-sim is simulated, not emulated")
    assert [path.name for path in (cwd / "results").iterdir()] == ["default-sim"]
    assert (cwd / "results/default-sim/report.html").is_file()
    (env_file,) = cwd.glob("results/default-sim/ssgd/*/env.json")
    assert json.loads(env_file.read_text())["instruction_set"] == "arm64"


def test_macos_reports_and_serves(macos_run):
    cwd, _ = macos_run
    for command in (("report", "results/default-sim"), ("doctor", "sim"), ("clean",)):
        result = run_on_macos(cwd, "-m", "testbed", *command)
        assert result.returncode == 0, result.stderr
    result = run_on_macos(cwd, "-c", SERVE)
    assert result.returncode == 0, result.stderr


def test_notebook_finds_simulated_results(macos_run):
    import nbformat  # `make test` collects this file, but does not install Jupyter
    from nbclient import NotebookClient

    notebook = nbformat.read(ROOT / "results/analysis.ipynb", as_version=4)
    NotebookClient(notebook, timeout=TIMEOUT, resources={"metadata": {"path": str(macos_run[0] / "results")}}).execute()
    stdout = "".join(output.get("text", "") for output in notebook.cells[1]["outputs"])
    assert stdout.startswith("These results are simulated, not emulated: results/default-sim\n")


@pytest.fixture
def without_compiler(tmp_path):
    """Environment variables of a machine that has apt, but neither a kernel nor build tools."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/apt-get").symlink_to(shutil.which("false"))
    return {"PATH": str(tmp_path / "bin"), "XDG_CACHE_HOME": str(tmp_path / "cache"), "TESTBED_KERNEL": ""}


def test_chosen_engine_names_missing_tools_instead_of_falling_back(tmp_path, without_compiler):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", "virtual", **without_compiler)
    assert result.returncode == 2
    assert result.stderr.endswith(
        "run as root: apt-get install bc binutils bison flex gcc make patch tar xz-utils libc6-dev; or, without root, "
        "run `testbed kernel build` on another machine and copy its ~/.cache/wan-testbed/kernel-* (6 MB) "
        f"into {tmp_path}/cache/wan-testbed\n"
    )
    assert not (tmp_path / "results").exists()


def test_invalid_kernel_override_is_an_error(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "run", "x.yaml", TESTBED_KERNEL="none")
    assert (result.returncode, result.stderr) == (
        2,
        "TESTBED_KERNEL: none is not an executable file; correct or unset it\n",
    )


@pytest.mark.parametrize(
    ("keys", "name"), [("jitter: 5 ms", "jitter"), ("qdisc: fq_codel", "fq_codel"), ("ecn: 30 kB", "ecn")]
)
def test_fallback_that_would_drop_a_setting_is_refused(tmp_path, without_compiler, keys, name):
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("rtt: 40 ms", f"rtt: 40 ms, {keys}"))
    result = run_cli(tmp_path, "run", "x.yaml", **without_compiler)
    assert result.returncode == 2
    assert f"The sim engine ignores {name}," in result.stderr and "add --engine sim" in result.stderr
    assert not (tmp_path / "results").exists()


def test_programs_cannot_fall_back(tmp_path, without_compiler):
    (tmp_path / "x.yaml").write_text(EXPERIMENT + "programs: {idle: {run: /bin/true}}\n")
    result = run_cli(tmp_path, "run", "x.yaml", **without_compiler)
    assert result.returncode == 2
    assert "not installed: bc" in result.stderr and "programs need an emulated network" in result.stderr
