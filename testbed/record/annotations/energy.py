"""Device power parameters, stored in an experiment's `energy.json`.

They affect only the energy analysis, so they are not part of the run spec.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testbed.record.json_file import read_optional, write_optional
from testbed.spec.sections.power import Power
from testbed.spec.serialisation import deserialise

FILE = "energy.json"


def write_power(root: Path, power: Mapping[str, Power]) -> None:
    """Write per-host power parameters to an experiment directory, or remove the file if there are none."""
    write_optional(root / FILE, dict(power), default={})


def read_power(root: Path) -> dict[str, Power]:
    """Read per-host power parameters, if any.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    return read_optional(root / FILE, _parse_power, default={})


def _parse_power(stored: dict[str, Any]) -> dict[str, Power]:
    return {host: deserialise(Power, power) for host, power in stored.items()}
