"""Availability check for PyTorch devices."""

from __future__ import annotations

import subprocess
import sys

IMPORT_TIMEOUT = 120.0
"""Timeout for importing PyTorch, in seconds."""


def check_torch_device(device: str) -> str:
    """Return an error message if the device is unavailable, otherwise an empty string.

    The check runs in a subprocess to avoid loading PyTorch into this process.
    """
    if device == "cpu":
        return ""
    script = f"import sys, torch; sys.exit(not torch.{device}.is_available())"
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, timeout=IMPORT_TIMEOUT, check=False)
    if result.returncode == 0:
        return ""
    return f'device "{device}" is not available; use "torch: {{device: cpu}}" or a PyTorch build that supports it'
