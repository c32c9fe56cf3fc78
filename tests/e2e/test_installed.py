"""The package as people install it: from an archive, into an environment and a folder that are theirs."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import nbformat
import pytest
from nbclient import NotebookClient
from packaging.version import Version

from testbed.engines.virtual.kernel.build import find_kernel

ROOT = Path(__file__).parents[2]
MATRIX = "rtt_ms,paris,tokyo,lima\nparis,,220,180\ntokyo,220,,250\nlima,180,250,\n"
EXPERIMENT = """
network: {matrix: regions.csv, rate: 20 Mbit/s}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, ./my_idea.py]
horizon: {time: 10 s, evaluate_every: 1 s, target: 80%}
"""
SCRIPT = """
import testbed as tb
from algorithms import OURS

results = tb.run("first.yaml", engine="sim", progress=False)
print(OURS, *sorted(results.metrics["algorithm"].unique()))
"""


class Installed:
    """A new environment and an empty folder, but for packages called as folders of the project are."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.environment = folder / "mine", folder / "environment"
        for package in ("algorithms", "utils"):
            (self.folder / package).mkdir(parents=True)
            (self.folder / package / "__init__.py").write_text('OURS = "ours"\n')
        (self.folder / "regions.csv").write_text(MATRIX)
        (self.folder / "gitconfig").write_text("[safe]\n\tdirectory = *\n")  # a checkout may belong to somebody else
        (self.folder / "first.yaml").write_text(EXPERIMENT)

    def install(self, source: str) -> None:
        """Build an archive of the source and install that; the libraries are those of this environment."""
        archives = self.environment.with_name("archives")
        self._done(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "-w", str(archives), source)
        self._done(sys.executable, "-m", "venv", "--without-pip", str(self.environment))
        (archive,) = archives.iterdir()
        target = self.environment / "bin" / "python"
        self._done(
            sys.executable, "-m", "pip", "--python", str(target), "install", "--quiet", "--no-deps", str(archive)
        )
        packages = next(self.environment.glob("lib/python*/site-packages"))
        # What is installed there comes before what the path file adds.
        (packages / "libraries.pth").write_text("".join(f"{path}\n" for path in sys.path if "site-packages" in path))

    def install_versions(self, listed: Path) -> None:
        """Install exactly these versions of libraries."""
        python = str(self.environment / "bin" / "python")
        self._done(
            sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-deps", "-r", str(listed)
        )

    def run(self, *command: str) -> str:
        """What a program of the environment says."""
        return self._done(str(self.environment / "bin" / command[0]), *command[1:])

    def _done(self, *command: str) -> str:
        own = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "TESTBED_CLUSTER")}
        own["GIT_CONFIG_GLOBAL"] = str(self.folder / "gitconfig")
        done = subprocess.run(
            command, cwd=self.folder, env=own, capture_output=True, text=True, timeout=240, check=False
        )
        assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout}\n{done.stderr}"
        return done.stdout


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    made = Installed(tmp_path_factory.mktemp("installed"))
    made.install(f"git+file://{ROOT}" if (ROOT / ".git").is_dir() else str(ROOT))
    return made


def test_it_has_one_name_and_its_own_files(installed: Installed) -> None:
    where = installed.run("python", "-c", "import testbed, algorithms; print(testbed.__file__, algorithms.OURS)")
    assert where == f"{next(installed.environment.glob('lib/python*/site-packages'))}/testbed/__init__.py ours\n"
    assert "ssgd" in installed.run("testbed", "algorithms", "ssgd")
    assert "aws10" in installed.run("testbed", "network", "list")
    assert installed.run("testbed", "--version").startswith("wan-testbed 0.")


def test_own_code_and_networks_run_on_both_engines(installed: Installed) -> None:
    installed.run("testbed", "new", "algorithm", "my_idea")
    said = installed.run("testbed", "run", "first.yaml", "--engine", "sim")
    assert "my_idea" in said and "report.html" in said
    if find_kernel() is None:
        pytest.fail("the guest kernel is not built, and make test should have built it")
    installed.run("testbed", "run", "first.yaml")
    assert (installed.folder / "results" / "first" / "report.html").is_file()
    assert "ssgd" in installed.run("testbed", "report", "results/first")


def test_a_script_and_a_notebook_use_it(installed: Installed) -> None:
    if not (installed.folder / "my_idea.py").exists():
        installed.run("testbed", "new", "algorithm", "my_idea")
    (installed.folder / "mine.py").write_text(SCRIPT)
    assert installed.run("python", "mine.py") == "ours my_idea ssgd\n"
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(SCRIPT), nbformat.v4.new_code_cell("results")])
    client = NotebookClient(notebook, timeout=240, resources={"metadata": {"path": str(installed.folder)}})
    client.create_kernel_manager()
    client.km.kernel_cmd = [str(installed.environment / "bin" / "python"), "-m", "ipykernel_launcher", "-f",
                            "{connection_file}"]  # fmt: skip
    client.execute()
    (shown,) = (output for output in notebook.cells[1]["outputs"] if output["output_type"] == "execute_result")
    assert "data:image/png;base64," in shown["data"]["text/html"] and "my_idea" in shown["data"]["text/plain"]


@pytest.mark.timeout(900)  # it installs all libraries
@pytest.mark.skipif(sys.version_info >= (3, 12), reason="the lowest versions are made for Python 3.11")
def test_the_lowest_versions_that_are_allowed_run_an_experiment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONWARNINGS", "error::FutureWarning")  # users would see them between their results
    lowest = Installed(tmp_path)
    lowest.install(str(ROOT))
    lowest.install_versions(ROOT / "testbed" / "setup" / "lowest.txt")
    listed = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    asked = {name: version for name, version in (one.split(">=") for one in listed) if name != "torch"}
    versions = "import sys; from importlib.metadata import version; print(*map(version, sys.argv[1:]))"
    installed = lowest.run("python", "-c", versions, *asked).split()
    assert [*map(Version, installed)] == [*map(Version, asked.values())]

    lowest.run("testbed", "new", "algorithm", "my_idea")
    assert "my_idea" in lowest.run("testbed", "run", "first.yaml", "--engine", "sim")
    assert "my_idea" in lowest.run("testbed", "run", "first.yaml")
    assert (lowest.folder / "results" / "first" / "report.html").is_file()
    assert "fashion-mnist" in lowest.run("testbed", "data", "list")
