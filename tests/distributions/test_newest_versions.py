"""The README's example in a new installation without pinned versions, on the newest Python that can be found.

Another project's release can fail this test, so `.ci/run` must not include it.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.version import Version

from testbed.record.run_dir import RunDir, find_run_dirs
from tests.distributions.test_conda_python import CONDA
from tests.support.marks import needs_guest_platform
from tests.support.orphans import ROOT

TIMEOUT = 3600
"""Seconds for the test. PyTorch's default build is a download of several gigabytes."""
LIST_PYTHONS = """
. testbed/setup/python.sh
{ printf '%s\\n' "$@"; list_candidates; } | while read -r candidate; do
    if [ -x "$candidate" ] && probe_python "$candidate"; then
        case $probe in *unusual* | *without-ensurepip) ;; *) echo "$version $executable" ;; esac
    fi
done
"""
"""Prints the final releases of standard CPython with pip, among the arguments and wherever set-up looks."""
PYTHON_WARNING = re.compile(r"^.*(?:\w+Warning\b|:\d+: [A-Z]\w+: ).*$", re.MULTILINE)
"""A line that names a category, or has the format of `warnings.showwarning`."""


@pytest.fixture
def workdir() -> Iterator[Path]:
    """A directory that is deleted afterwards, unlike those of pytest."""
    with tempfile.TemporaryDirectory(prefix="newest-") as directory:
        yield Path(directory)


def run(*command: object, cwd: Path) -> str:
    """Run a command without the tests' own settings or any configured pins, and return both of its streams."""
    inherited = ("PYTHON", "NPY_", "VIRTUAL_ENV", "TESTBED_CLUSTER")
    env = {name: value for name, value in os.environ.items() if not name.startswith(inherited)}
    env["PIP_CONSTRAINT"] = os.devnull
    arguments = list(map(str, command))
    result = subprocess.run(arguments, cwd=cwd, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    output = result.stdout + result.stderr
    assert result.returncode == 0, output
    return output


def find_newest_python(workdir: Path) -> tuple[str, str]:
    """Return the version and path of the newest interpreter that is installed, or that conda-forge offers."""
    candidates = [Path(sys.executable)]
    if CONDA:
        prefix = workdir / "conda"
        run(CONDA, "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge", "python", cwd=workdir)
        candidates.append(prefix / "bin" / "python")
    listing = run("sh", "-c", LIST_PYTHONS, "sh", *candidates, cwd=ROOT)
    pythons = re.findall(r"^(\S+) (.+)$", listing, re.MULTILINE)
    assert pythons, "found no Python that can create a virtual environment with pip; install python3-venv"
    return max(pythons, key=lambda entry: Version(entry[0]))


def write_readme_example(directory: Path) -> None:
    readme = (ROOT / "README.md").read_text()
    blocks = dict(re.findall(r"^```\w+\n# (\S+)\n(.*?)^```", readme, re.MULTILINE | re.DOTALL))
    directory.mkdir()
    for name in ("my_idea.py", "first.yaml"):
        (directory / name).write_text(blocks[name])


@needs_guest_platform
@pytest.mark.timeout(TIMEOUT)
def test_readme_example_runs_without_warnings(workdir: Path) -> None:
    version, python = find_newest_python(workdir)
    venv = workdir / "venv"
    run(python, "-m", "venv", venv, cwd=workdir)
    print(run(venv / "bin" / "pip", "install", ROOT, cwd=workdir))
    project = workdir / "project"
    write_readme_example(project)

    for engine in ("sim", "virtual"):
        results = project / engine
        options = "--engine", engine, "--results", results
        output = run(venv / "bin" / "testbed", "run", "first.yaml", *options, cwd=project)
        print(f"Python {version}, {engine}:\n{output}")
        assert "reaches 90% first" in output
        logs = "\n".join(log.read_text(errors="replace") for log in results.rglob("*.log"))
        assert PYTHON_WARNING.findall(output + logs) == []

        (experiment,) = results.glob("first*")
        paths = list(find_run_dirs(experiment))
        assert sorted(path.parent.name for path in paths) == ["fedavg", "my_idea"]
        for path in paths:
            assert RunDir(path).is_intact, RunDir(path).error_message
            environment = json.loads((path / "env.json").read_text())
            assert environment["python"] == version
            assert bool(environment["kernel"]) == (engine == "virtual")
