"""What devices use, beside an experiment's results: `energy.json`, from which their energy is worked out.

It is no part of a run's spec, since it changes no run.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from testbed.errors import UserError
from testbed.spec.sections.power import Power
from testbed.spec.serialisation import from_plain, to_plain

FILE = "energy.json"


def write_power(folder: Path, power: Mapping[str, Power]) -> None:
    """Write the power of each host into the experiment's folder, or remove the file if there is none.

    OSError if that is impossible.
    """
    path = folder / FILE
    text = json.dumps(to_plain(dict(power)), indent=1) + "\n" if power else ""
    if text and not (path.is_file() and path.read_text() == text):
        path.write_text(text)
    if not text:
        path.unlink(missing_ok=True)


def read_power(folder: Path) -> dict[str, Power]:
    """Read the power of each host whose energy counts; empty if none does. UserError if the file is damaged."""
    path = folder / FILE
    if not path.exists():
        return {}
    try:
        return {str(host): from_plain(Power, power) for host, power in json.loads(path.read_text()).items()}
    except (OSError, ValueError, TypeError, KeyError, AttributeError):
        fault = f"{path} is damaged or of another version"
        raise UserError(f"{fault}; remove it, and run testbed report with the experiment's file") from None
