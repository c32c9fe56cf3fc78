"""Global test configuration. PyTorch uses the compute service's settings, so that results match bit for bit."""

import gc
import os
import signal
from pathlib import Path

from hypothesis import settings

from testbed.compute.determinism import enable_determinism

enable_determinism()
settings.register_profile("no_deadline", deadline=None)  # deadlines are flaky under load
settings.load_profile("no_deadline")
# Background jobs ignore SIGINT and their children inherit that, but some tests need to interrupt subprocesses.
signal.signal(signal.SIGINT, signal.default_int_handler)
# Many tests use an empty XDG_CACHE_HOME, in which Matplotlib would scan the system's fonts again.
os.environ.setdefault(
    "MPLCONFIGDIR", str(Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "matplotlib"))
)


def pytest_collection_finish():
    """Exclude the imported modules and thousands of collected tests from every later garbage collection."""
    gc.freeze()
