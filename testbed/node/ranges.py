"""Alias for `testbed.node.striping`."""

from testbed.node.striping import cut as cut
