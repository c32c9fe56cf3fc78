"""Guest script that lists the orphaned resources detected from inside a guest."""

import json

from testbed.engines.cleanup import find_orphans

print(json.dumps([orphan.description for orphan in find_orphans()]))
