"""Aliases for `testbed.engines.preflight` and `testbed.engines.registry`."""

from testbed.engines.preflight import ABOUT, refusal
from testbed.engines.registry import check_host as needs_of

__all__ = ["ABOUT", "needs_of", "refusal"]
