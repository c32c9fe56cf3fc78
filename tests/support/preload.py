"""What the runs of many tests need. A fork server that serves a whole session imports this module."""

import scipy.fft
import scipy.optimize  # noqa: F401

import testbed.workload.backends.pytorch  # noqa: F401
from testbed.workload.datasets.digits import load_uci_digits

load_uci_digits()
