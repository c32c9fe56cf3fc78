"""Device power parameters, stored in an experiment's `energy.json`.

They affect only the energy analysis, so they are not part of the run spec.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from testbed.errors import UserError
from testbed.spec.sections.power import Power
from testbed.spec.serialisation import deserialise, serialise

FILE = "energy.json"


def write_power(root: Path, power: Mapping[str, Power]) -> None:
    """Write per-host power parameters to an experiment directory, or remove the file if there are none."""
    path = root / FILE
    text = json.dumps(serialise(dict(power)), indent=1) + "\n"
    if not power:
        path.unlink(missing_ok=True)
    elif not path.is_file() or path.read_text() != text:
        path.write_text(text)


def read_power(root: Path) -> dict[str, Power]:
    """Read per-host power parameters, if any.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    path = root / FILE
    if not path.exists():
        return {}
    try:
        return {str(host): deserialise(Power, power) for host, power in json.loads(path.read_text()).items()}
    except (OSError, ValueError, TypeError, KeyError, AttributeError):
        raise UserError(f"{path} is corrupt or incompatible; remove it and run: testbed report FILE") from None
