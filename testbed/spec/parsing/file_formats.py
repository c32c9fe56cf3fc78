"""Recognition of the references that need an importer, without loading one."""

import re
from importlib import resources
from typing import Any

GRAPH_SUFFIXES = (".gml", ".graphml", ".xml")
TOPO_REFERENCE = re.compile(r"(?P<file>.+?\.py)(?::(?P<name>[^,]*))?(?:,(?P<arguments>.*))?", re.IGNORECASE)


def is_topo_reference(value: Any) -> bool:
    """Return whether `value` refers to a Python file, optionally with a topology and its arguments."""
    return isinstance(value, str) and TOPO_REFERENCE.fullmatch(value) is not None


def looks_like_topohub(name: object) -> bool:
    """Return whether `name` starts with a topohub collection such as "topozoo/", even if the rest is misspelt."""
    if not isinstance(name, str) or "/" not in name:
        return False
    collections = (resources.files("topohub") / "data").iterdir()
    return name.partition("/")[0] in {entry.name for entry in collections if entry.is_dir()}
