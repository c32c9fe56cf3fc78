"""The last module that the fork server preloads, which completes the memory that all runs share.

Importing it imports the runs' libraries, and then excludes all existing objects from garbage collection. Otherwise,
the server would spend a fifth of its CPU time on the collections at its exit.
"""

import atexit
import gc

from testbed.engines.sim.startup.libraries import import_requested_libraries
from testbed.system.heap import release_triton

import_requested_libraries()
gc.freeze()
gc.enable()
atexit.register(release_triton)
