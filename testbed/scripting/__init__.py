"""Python interface for defining, running and loading experiments. Use it through `import testbed as tb`."""

from testbed.system.matplotlib_backend import drop_rejected_backend

drop_rejected_backend()
