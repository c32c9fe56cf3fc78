"""Processes that freeze their heap must still free Triton's objects, which it otherwise reports as leaks."""

import json
import os
import subprocess
import sys

import pytest

from testbed.paths import PACKAGE
from tests.support.timeout import TIMEOUT

LIBRARY = """
import os

class Binding:
    def __del__(self, write=os.write):
        write(2, b"freed")

binding = Binding()
binding.cycle = binding
"""


def run_python(directory, library, *arguments):
    """Run Python beside a library whose object only the garbage collector can free, and return the errors."""
    (directory / f"{library}.py").write_text(LIBRARY)
    env = os.environ | {"PYTHONPATH": str(directory)}
    command = [sys.executable, *arguments]
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=True).stderr


@pytest.mark.parametrize(("library", "expected"), [("triton", "freed"), ("other", "")])
@pytest.mark.parametrize(
    "code",
    [
        "import atexit, testbed.system.heap; atexit.register(testbed.system.heap.skip_teardown)",
        pytest.param("import testbed.engines.sim.startup.freeze_heap", marks=pytest.mark.slow),
    ],
)
def test_only_triton_prevents_a_quick_exit(tmp_path, library, expected, code):
    assert run_python(tmp_path, library, "-c", f"import {library}; {code}") == expected


@pytest.mark.parametrize(("library", "expected"), [("triton", "freed"), ("other", "")])
def test_warm_start_frees_triton(tmp_path, library, expected):
    (tmp_path / "train.py").touch()
    process = {"namespaces": [""], "memory": None, "priority": 0, "output": [], "close": [], "environment": {}}
    process["command"] = [str(tmp_path / "train.py")]
    config = tmp_path / "config.json"
    config.write_text(json.dumps({"modules": [library], "processes": [process], "launcher": False}))
    assert run_python(tmp_path, library, PACKAGE / "engines/programs/hooks/warm_start.py", config) == expected
