"""Additional requirements of networks with `forwarding: sdn`."""

from __future__ import annotations

import shutil
import sys
from importlib.util import find_spec

from testbed.emulation.sdn.vswitch import PROGRAMS, SCHEMA
from testbed.paths import SETUP


def missing() -> str | None:
    """Return a message with what is not installed and the command that installs it, or None if nothing is missing."""
    remedy = SETUP
    path = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin"
    if not SCHEMA.exists() or any(shutil.which(program, path=path) is None for program in PROGRAMS):
        what = "Open vSwitch (the package openvswitch-switch)"
    elif find_spec("os_ken") is None and find_spec("ryu") is None:
        what = "the Python package os-ken"
        remedy = f"{sys.executable} -m pip install os-ken"
    else:
        return None
    return f'a network with "forwarding: sdn" needs {what}, which is not installed; install it with: {remedy}'
