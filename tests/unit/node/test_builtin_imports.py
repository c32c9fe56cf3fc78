"""Tests that users' files can import the built-in algorithms when the package has the layout of the wheel."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.paths import ALGORITHMS, PACKAGE
from tests.support.timeout import TIMEOUT

IDEA = "from algorithms.fedavg import FedAvg\nclass Idea(FedAvg): pass\n"
OWN_FEDAVG = "from algorithms.ssgd import SSGD\nclass FedAvg(SSGD): reference = 'mine'\n"
SCRIPT = """
import sys
from pathlib import Path
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig
for name in sys.argv[1:]:
    file = str(Path(name).resolve()) if name.endswith(".py") else ""
    print(find_algorithm(AlgorithmConfig(name, name, file=file)).reference.split()[0])
"""


@pytest.fixture(scope="module")
def site_packages(tmp_path_factory):
    root = tmp_path_factory.mktemp("site-packages")
    shutil.copytree(PACKAGE, root / "testbed")
    shutil.copytree(ALGORITHMS, root / "testbed" / "shipped" / "algorithms")
    return root


@pytest.fixture
def run_python(site_packages, tmp_path):
    """Write files and run a script. `-S` hides the checkout, which a .pth file would add to the search path."""

    def run(files, script, *args, root=site_packages):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        libraries = [path for path in sys.path if Path(path).name.endswith("-packages")]
        env = {**os.environ, "PYTHONPATH": os.pathsep.join([str(root), *libraries])}
        command = [sys.executable, "-S", "-c", script, *args]
        result = subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
        assert result.returncode == 0, result.stderr
        return result.stdout.split()

    return run


@pytest.mark.parametrize("names", [["idea.py"], ["idea.py", "fedavg"], ["fedavg", "idea.py"]], ids=" ".join)
def test_file_subclasses_a_builtin_in_any_order(run_python, names):
    assert run_python({"idea.py": IDEA}, SCRIPT, *names) == ["McMahan"] * len(names)


def test_other_import_forms(run_python):
    script = f"""{SCRIPT}
import algorithms.fedavg
from algorithms import netmax
print(algorithms.fedavg.Hyper().local_steps, netmax.NetMax.__name__, hasattr(algorithms, "unknown"))
"""
    assert run_python({}, script, "fedavg") == ["McMahan", "10", "NetMax", "False"]


@pytest.mark.parametrize("file", ["algorithms/__init__.py", "algorithms/notes.txt"])
def test_builtins_fill_the_gaps_in_a_users_package(run_python, file):
    assert run_python({"idea.py": IDEA, file: ""}, SCRIPT, "idea.py") == ["McMahan"]


@pytest.mark.parametrize("names", [["fedavg", "study/idea.py"], ["study/idea.py", "fedavg"]], ids=" ".join)
def test_users_module_takes_precedence_in_imports_only(run_python, names):
    files = {"study/idea.py": IDEA, "study/algorithms/__init__.py": "", "study/algorithms/fedavg.py": OWN_FEDAVG}
    assert run_python(files, SCRIPT, *names) == ["McMahan" if name == "fedavg" else "mine" for name in names]


def test_users_package_is_found_after_another_file_has_imported_a_builtin(run_python):
    other = "from algorithms import NAME\nfrom algorithms.ssgd import SSGD\nclass Other(SSGD): reference = NAME\n"
    files = {"a/idea.py": IDEA, "b/other.py": other, "b/algorithms/__init__.py": "NAME = 'mine'"}
    assert run_python(files, SCRIPT, "a/idea.py", "b/other.py") == ["McMahan", "mine"]


def test_users_package_may_shadow_a_checkout(run_python):
    files = {"idea.py": IDEA, "algorithms/__init__.py": "", "algorithms/fedavg.py": OWN_FEDAVG}
    assert run_python(files, SCRIPT, "fedavg", "idea.py", root=PACKAGE.parent) == ["McMahan", "mine"]


def test_builtin_finds_its_helper_next_to_a_users_module(run_python):
    assert run_python({"algorithms.py": ""}, SCRIPT, "netmax") == ["Zhou"]
