"""Protection against an inherited `MPLBACKEND`. A notebook exports one that another environment may lack."""

import os
import subprocess
import sys
from contextlib import suppress
from functools import cache


@cache
def drop_rejected_backend() -> None:
    """Unset `MPLBACKEND` if Matplotlib cannot be imported with it. The testbed's figures need no backend."""
    if not os.environ.get("MPLBACKEND") or "matplotlib" in sys.modules:
        return
    # In this process, the import would load NumPy before its arithmetic is chosen.
    command = [sys.executable, "-P", "-c", "import matplotlib"]
    with suppress(subprocess.TimeoutExpired):
        if subprocess.run(command, capture_output=True, check=False, timeout=300).returncode:
            del os.environ["MPLBACKEND"]
