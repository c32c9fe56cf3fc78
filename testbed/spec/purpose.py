"""Re-export of `testbed.spec.rng.Purpose`."""

from testbed.spec.rng import Purpose

__all__ = ["Purpose"]
