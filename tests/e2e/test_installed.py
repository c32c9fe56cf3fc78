"""Tests of the wheel, installed into a fresh environment and used outside the checkout."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import nbformat
import pytest
from nbclient import NotebookClient

from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.record import load
from tests.support import without_report

ROOT = Path(__file__).parents[2]
MATRIX = "rtt_ms,paris,tokyo,lima\nparis,,220,180\ntokyo,220,,250\nlima,180,250,\n"
EXPERIMENT = """
network: {matrix: regions.csv, bandwidth: 20 Mbit/s}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, ./my_idea.py]
horizon: {time: 4 s, evaluate_every: 1 s, target: 80%}
"""
SCRIPT = """
import testbed as tb
from algorithms import OURS

results = tb.run("first.yaml", engine="sim", progress=False)
print(OURS, *sorted(results.metrics["algorithm"].unique()))
"""


class Installation:
    """A fresh virtual environment, and a user project with its own `algorithms` and `utils` packages."""

    def __init__(self, root: Path) -> None:
        self.root, self.environment = root / "mine", root / "environment"
        for package in ("algorithms", "utils"):
            (self.root / package).mkdir(parents=True)
            (self.root / package / "__init__.py").write_text('OURS = "ours"\n')
        (self.root / "regions.csv").write_text(MATRIX)
        (self.root / "gitconfig").write_text("[safe]\n\tdirectory = *\n")  # another user may own the checkout
        (self.root / "first.yaml").write_text(EXPERIMENT)

    def build_wheel(self, source: str) -> Path:
        wheel_dir = self.environment.with_name("archives")
        self._check_output(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "-w", str(wheel_dir), source)
        (wheel,) = wheel_dir.iterdir()
        return wheel

    def install(self, wheel: Path) -> None:
        """Install a wheel, reusing the dependencies of the current environment."""
        self._check_output(sys.executable, "-m", "venv", "--without-pip", str(self.environment))
        target = self.environment / "bin" / "python"
        self._check_output(
            sys.executable, "-m", "pip", "--python", str(target), "install", "--quiet", "--no-deps", str(wheel)
        )
        packages = next(self.environment.glob("lib/python*/site-packages"))
        # Packages in the new environment take precedence over those added by the .pth file.
        (packages / "libraries.pth").write_text("".join(f"{path}\n" for path in sys.path if "site-packages" in path))

    def run(self, *command: str) -> str:
        """Run an executable from the environment and return its stdout."""
        return self._check_output(str(self.environment / "bin" / command[0]), *command[1:])

    def run_without_report(self, *arguments: str) -> str:
        """Run `testbed run` without drawing. The script is beside `testbed`, so it has the same module search path."""
        script = shutil.copy(without_report.__file__, self.environment / "bin")
        return self.run("python", str(script), "run", *arguments)

    def _check_output(self, *command: str) -> str:
        excluded = ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE", "TESTBED_CLUSTER")
        env = {name: value for name, value in os.environ.items() if name not in excluded}
        env["GIT_CONFIG_GLOBAL"] = str(self.root / "gitconfig")
        result = subprocess.run(
            command, cwd=self.root, env=env, capture_output=True, text=True, timeout=240, check=False
        )
        assert result.returncode == 0, f"{' '.join(command)}\n{result.stdout}\n{result.stderr}"
        return result.stdout


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    source = f"git+file://{ROOT}" if (ROOT / ".git").is_dir() else str(ROOT)
    return Installation(tmp_path_factory.mktemp("wheel")).build_wheel(source)


@pytest.fixture(scope="module")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Installation:
    installation = Installation(tmp_path_factory.mktemp("installed"))
    installation.install(wheel)
    return installation


def test_wheel_is_self_contained(installed: Installation) -> None:
    output = installed.run("python", "-c", "import testbed, algorithms; print(testbed.__file__, algorithms.OURS)")
    assert output == f"{next(installed.environment.glob('lib/python*/site-packages'))}/testbed/__init__.py ours\n"
    assert "ssgd" in installed.run("testbed", "algorithms", "ssgd")
    assert "aws10" in installed.run("testbed", "network", "list")
    assert installed.run("testbed", "--version").startswith("wan-testbed 0.")


def test_default_experiment_and_templates_need_no_checkout(installed: Installation) -> None:
    small = "--set", "workload.data=digits", "--set", "seeds=1", "--set", "algorithms=[FedAvg, SSGD]"
    assert "report.html" in installed.run("testbed", "run", "default", "--engine", "sim", *small)
    installed.run("testbed", "new", "notebook")
    source = "".join(cell.source for cell in nbformat.read(installed.root / "analysis.ipynb", as_version=4).cells)
    assert 'EXPERIMENT = "results/default-sim"' in source
    installed.run("testbed", "new", "experiment", "second.yaml")
    assert "local_steps" in (installed.root / "experiment.schema.json").read_text()


def test_custom_algorithm_and_network_run_on_both_engines(installed: Installation) -> None:
    installed.run("testbed", "new", "algorithm", "my_idea")
    output = installed.run("testbed", "run", "first.yaml", "--engine", "sim")
    assert "my_idea" in output and "report.html" in output
    if find_kernel() is None:
        pytest.fail("the guest kernel is not built; run make setup")
    installed.run("testbed", "run", "first.yaml")
    assert (installed.root / "results" / "first" / "report.html").is_file()
    assert "SSGD" in installed.run("testbed", "report", "results/first")


@pytest.mark.parametrize(("engine", "containers"), [("sim", False), ("virtual", False), ("virtual", True)])
def test_custom_algorithm_subclasses_a_builtin(installed: Installation, engine: str, containers: bool) -> None:
    study = installed.root / f"{engine}-{containers}"
    study.mkdir()
    (study / "idea.py").write_text("from algorithms.fedavg import FedAvg\nclass Idea(FedAvg): pass\n")
    (study / "regions.csv").write_text(MATRIX)
    text = EXPERIMENT.replace("[ssgd, ./my_idea.py]", "[./idea.py, fedavg]")
    (study / "e.yaml").write_text(text + ("workers: {container: installed}\n" if containers else ""))
    output = installed.run_without_report(f"{study}/e.yaml", "--engine", engine, "--results", f"{study}/results")
    assert "plain processes" not in " ".join(output.split())
    (results,) = (study / "results").iterdir()
    losses = load(results).metrics.groupby("algorithm", observed=True)["loss"].agg(list)
    assert len(losses["idea"]) > 2 and losses["idea"] == losses["fedavg"]


def test_python_api_works_in_script_and_notebook(installed: Installation) -> None:
    if not (installed.root / "my_idea.py").exists():
        installed.run("testbed", "new", "algorithm", "my_idea")
    (installed.root / "mine.py").write_text(SCRIPT)
    assert installed.run("python", "mine.py") == "ours my_idea ssgd\n"
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(SCRIPT), nbformat.v4.new_code_cell("results")])
    client = NotebookClient(notebook, timeout=240, resources={"metadata": {"path": str(installed.root)}})
    client.create_kernel_manager()
    client.km.kernel_cmd = [str(installed.environment / "bin" / "python"), "-m", "ipykernel_launcher", "-f",
                            "{connection_file}"]  # fmt: skip
    client.execute()
    (result,) = (output for output in notebook.cells[1]["outputs"] if output["output_type"] == "execute_result")
    assert "data:image/png;base64," in result["data"]["text/html"] and "my_idea" in result["data"]["text/plain"]
