"""Global test configuration. PyTorch uses the compute service's settings, so that results match bit for bit."""

import signal

from hypothesis import settings

from testbed.compute.determinism import enable_determinism

enable_determinism()
settings.register_profile("no_deadline", deadline=None)  # deadlines are flaky under load
settings.load_profile("no_deadline")
# Background jobs ignore SIGINT and their children inherit that, but some tests need to interrupt subprocesses.
signal.signal(signal.SIGINT, signal.default_int_handler)
