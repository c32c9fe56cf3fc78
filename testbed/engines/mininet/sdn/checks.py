"""Additional requirements of networks with `forwarding: sdn`."""

import shutil
import sys
from importlib.util import find_spec

from testbed.engines.mininet.sdn.vswitch import PROGRAMS, SCHEMA
from testbed.paths import SETUP_COMMAND


def find_missing_dependency() -> tuple[str, str] | None:
    """Return the name and installation command of the first missing dependency, or None."""
    path = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin"
    if not SCHEMA.exists() or any(shutil.which(program, path=path) is None for program in PROGRAMS):
        return "Open vSwitch (openvswitch-switch)", SETUP_COMMAND
    if find_spec("os_ken") is None and find_spec("ryu") is None:
        return "the Python package os-ken", f"{sys.executable} -m pip install os-ken"
    return None


def check_sdn_dependencies() -> str | None:
    """Return an error message if a dependency is missing, otherwise None."""
    if (dependency := find_missing_dependency()) is None:
        return None
    name, command = dependency
    return f'a network with "forwarding: sdn" needs {name}, which is not installed; install it with: {command}'
