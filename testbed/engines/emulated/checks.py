"""Host checks shared by the Mininet-based engines."""

from importlib.metadata import PackageNotFoundError, version

from testbed.system.checks import Check
from testbed.system.dependencies import format_install_command
lazy from testbed.engines.mininet.sdn.checks import find_missing_dependency


def check_mininet() -> Check:
    """Check Mininet by importing it, because the distribution package may lack dependencies."""
    try:
        import testbed.engines.mininet.mininet_compat  # noqa: F401
    except ImportError as error:
        return Check("Mininet", False, str(error), format_install_command())
    try:
        return Check("Mininet", True, version("mininet"))
    except PackageNotFoundError:  # the distribution's package has no version metadata
        return Check("Mininet", True, "works")


def check_sdn(optional: bool = True) -> Check:
    """Check the dependencies of SDN forwarding."""
    label = 'Open vSwitch and os-ken, for "forwarding: sdn"'
    if missing := find_missing_dependency():
        name, command = missing
        return Check(label, False, f"{name} is not installed", command, optional)
    return Check(label, True, "installed", "", optional)
