"""Apply sequences of tc commands to a device, and print the kinds of its qdiscs after each sequence."""

import json
import subprocess
import sys
from pathlib import Path

lines = []
for commands in json.loads(Path(sys.argv[1]).read_text()):
    lines += [*commands, "qdisc show dev lo", "qdisc del dev lo root"]
script = "\n".join(lines) + "\n"
result = subprocess.run(["tc", "-j", "-force", "-b", "-"], input=script, capture_output=True, text=True, check=False)
print(json.dumps([sorted(qdisc["kind"] for qdisc in json.loads(line)) for line in result.stdout.splitlines()]))
