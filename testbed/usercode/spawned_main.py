"""The `__main__` module of a simulated run.

If user code starts a process with `spawn` or `forkserver`, multiprocessing imports this module there. The loader's
import hook then lets that process unpickle the user's functions and classes.
"""

import testbed.usercode.loader  # noqa: F401
