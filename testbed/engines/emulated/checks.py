"""Host checks shared by the Mininet-based engines."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version

from testbed.emulation.sdn.checks import find_missing_dependency
from testbed.engines.host.checks import Need
from testbed.engines.host.dependencies import install


def mininet() -> Need:
    """Check Mininet by importing it, because the distribution package may lack dependencies."""
    try:
        import testbed.emulation.mininet_compat  # noqa: F401
    except ImportError as error:
        return Need("Mininet", False, str(error), install())
    try:
        return Need("Mininet", True, version("mininet"))
    except PackageNotFoundError:  # the distribution's package has no version metadata
        return Need("Mininet", True, "works")


def switches(optional: bool = True) -> Need:
    """Check the dependencies of SDN forwarding."""
    label = 'Open vSwitch and os-ken, for "forwarding: sdn"'
    if missing := find_missing_dependency():
        name, command = missing
        return Need(label, False, f"{name} is not installed", command, optional)
    return Need(label, True, "installed", "", optional)
