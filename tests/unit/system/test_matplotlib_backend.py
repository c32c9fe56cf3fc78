"""An inherited `MPLBACKEND` reaches the user's code unless Matplotlib rejects it."""

import os
import subprocess
import sys

import pytest

ENTRY_POINTS = {
    "command": "import testbed.__main__, testbed.cli; testbed.cli.main = int; testbed.__main__.main()",
    "python": "import testbed.scripting",
}


@pytest.mark.slow
@pytest.mark.parametrize("entry", ENTRY_POINTS)
@pytest.mark.parametrize(("backend", "expected"), [("missing", "None"), ("svg", "svg")])
def test_only_a_rejected_backend_is_dropped(entry, backend, expected):
    script = f"{ENTRY_POINTS[entry]}; import matplotlib, os; print(os.environ.get('MPLBACKEND'))"
    output = subprocess.check_output(
        [sys.executable, "-c", script], env=os.environ | {"MPLBACKEND": backend}, text=True
    )
    assert output.strip() == expected
