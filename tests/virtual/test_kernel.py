"""Tests for the patched behaviour of the guest kernel."""

import subprocess
from pathlib import Path

from tests.support.guest import SCRIPTS, RunInGuest

RUN = """
import json, subprocess, sys
result = subprocess.run(sys.argv[1:], capture_output=True, text=True)
print(json.dumps([result.returncode, result.stdout]))
"""


def test_fp_registers_are_preserved(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    """The guest kernel saves floating-point registers lazily."""
    program, script = tmp_path / "registers", tmp_path / "run.py"
    subprocess.run(["gcc", "-O1", "-pthread", "-o", program, SCRIPTS / "registers.c"], check=True)
    script.write_text(RUN)
    assert run_in_guest(script, str(program)) == [0, ""]
