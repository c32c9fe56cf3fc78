"""Stock Mininet, imported with workarounds for current versions of Python.

Mininet raises resource limits at startup, which makes every program it spawns close about 16,000 file descriptors.
"""

import os
import string

from testbed.system.mininet_import import import_mininet

import_mininet()

import mininet.net  # noqa: E402
from mininet.cli import CLI  # noqa: E402
from mininet.link import Intf, Link, TCIntf  # noqa: E402
from mininet.log import output  # noqa: E402
from mininet.net import Mininet  # noqa: E402
from mininet.node import Node  # noqa: E402

mininet.net.fixLimits = lambda: None
mininet.net.numCores = os.cpu_count  # the original runs grep, which the host may lack
# The CLI recognises a node name at the start of a command only if it consists of these characters.
CLI.identchars = string.ascii_letters + string.digits + "_-."

__all__ = ["CLI", "Intf", "Link", "Mininet", "Node", "TCIntf", "output"]
