"""Update the reference runs. Nothing is written if results changed without a new revision."""

import argparse
import json
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from testbed.engines.sim.startup.forkserver import start_server
from testbed.system.atomic_write import write_atomically
from tests.regression import reference
from tests.regression.cases import CASES, build_run


def update_references(names: Sequence[str], file: Path = reference.FILE) -> list[str]:
    """Rerun cases and store those that are new or have a new revision. On errors, store nothing and return them."""
    stored, errors, updated = reference.load_references(file), [], []
    start_server(map(build_run, names))
    for name in names:
        if missing := reference.find_missing_requirement(name):
            print(f"skipped {name}: {missing}")
            continue
        with tempfile.TemporaryDirectory() as results:
            output = reference.run_case(name, Path(results))
        revisions = reference.collect_revisions(name)
        if name in stored and (error := reference.find_unversioned_change(name, stored[name], output)):
            errors.append(error)
        elif name not in stored or stored[name]["revisions"] != revisions:
            stored[name] = {"revisions": revisions, "output": output}
            updated.append(name)
    if not errors:
        entries = [f' "{name}":\n  {json.dumps(stored[name])}' for name in sorted(stored) if name in CASES]
        write_atomically(file, "{\n" + ",\n".join(entries) + "\n}\n")
        print(f"updated: {', '.join(updated) or 'nothing'}")
    return errors


def main() -> None:
    parser = argparse.ArgumentParser(prog=reference.UPDATE_COMMAND, description=__doc__)
    parser.add_argument("patterns", nargs="*", help="run only the cases whose names contain one of these strings")
    patterns = parser.parse_args().patterns or [""]
    for pattern in patterns:
        if not any(pattern in name for name in CASES):
            parser.error(f"no case has {pattern!r} in its name; see tests/regression/cases.py")
    if errors := update_references([name for name in CASES if any(pattern in name for pattern in patterns)]):
        sys.exit("\n".join([*errors, "no reference was updated"]))


if __name__ == "__main__":
    main()
