"""Output channels of a run process: JSON status lines on its console, and the results directory."""

import json
import traceback
from pathlib import Path

STATUS_PREFIX = "stage: "
"""Prefix that distinguishes status lines from other console output."""
RESULTS_DIR = Path("/run/results")
"""Mount point of the run directory in a guest or a private mount namespace."""


def report_failure(error: BaseException) -> None:
    """Report the exception that is being handled to the supervisor."""
    report_status("failed", reason=f"{type(error).__name__}: {error}", trace=traceback.format_exc()[-3000:])


class RunError(Exception):
    """A fatal error in a run."""


def report_status(state: str, **fields: object) -> None:
    """Send a status line to the supervisor."""
    print(STATUS_PREFIX + json.dumps({"state": state, **fields}), flush=True)
