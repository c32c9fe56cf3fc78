"""For all rings: torch held to the compute service's instruction set, as results are equal bit for bit; no haste."""

import signal

from hypothesis import settings

from testbed.compute.determinism import enable_determinism

enable_determinism()
settings.register_profile("unhurried", deadline=None)  # a machine may be busy
settings.load_profile("unhurried")
# A shell's background job ignores ^C, and whatever it starts does, too; some tests interrupt what they start.
signal.signal(signal.SIGINT, signal.default_int_handler)
