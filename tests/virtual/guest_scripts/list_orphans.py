"""Guest script that lists the orphaned resources detected from inside a guest."""

import json

from testbed.engines.host.cleanup import leftovers

print(json.dumps([orphan.what for orphan in leftovers()]))
