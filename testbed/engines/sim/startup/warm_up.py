"""Work that every simulated run would repeat. Importing this module does it once, before they are forked."""

import sys

import pyarrow as pa

from testbed.engines.sim.packet.runtime import load_module

pa.array([0.0])  # initialises Arrow's support for pandas
if sys.platform == "linux":  # on macOS, wasmtime's handler of traps does not survive a fork
    load_module()
