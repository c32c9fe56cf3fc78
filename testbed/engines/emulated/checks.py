"""What every engine needs that builds its networks with Mininet, in a guest or on this machine's own kernel."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version

from testbed.emulation.sdn.checks import missing
from testbed.engines.host.checks import Need
from testbed.engines.host.dependencies import install
from testbed.paths import SETUP


def mininet() -> Need:
    """Mininet, checked by importing it: the distribution's package may lack its own dependencies."""
    try:
        import testbed.emulation.mininet_compat  # noqa: F401
    except ImportError as error:
        return Need("Mininet", False, str(error), install())
    try:
        return Need("Mininet", True, version("mininet"))
    except PackageNotFoundError:  # the distribution's package has no version metadata
        return Need("Mininet", True, "works")


def switches(optional: bool = True) -> Need:
    """What networks of switches need in addition."""
    fault = missing()
    what = 'Open vSwitch and os-ken, for "forwarding: sdn"'
    if fault is None:
        return Need(what, True, "installed", "", optional)
    lacked = fault.partition(" needs ")[2].partition(",")[0]
    remedy = install("os-ken") if "os-ken" in lacked else SETUP
    return Need(what, False, f"there is no {lacked.removeprefix('the ')}", remedy, optional)
