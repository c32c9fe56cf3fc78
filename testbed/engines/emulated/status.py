"""Output channels of a run process: JSON status lines on its console, and the results directory."""

import json
import traceback
from pathlib import Path

MARK = "stage: "
"""Prefix that distinguishes status lines from other console output."""
RESULTS = Path("/run/results")
"""Mount point of the run directory in a guest or a private mount namespace."""


def report_failure(error: BaseException) -> None:
    """Report the exception that is being handled to the supervisor."""
    say("failed", reason=f"{type(error).__name__}: {error}", trace=traceback.format_exc()[-3000:])


def say(state: str, **fields: object) -> None:
    """Send a status line to the supervisor."""
    print(MARK + json.dumps({"state": state, **fields}), flush=True)
