"""Prints what a command inside a guest takes for left behind."""

import json

from testbed.engines.host.cleanup import leftovers

print(json.dumps([left.what for left in leftovers()]))
