"""A cache of the compiled templates, whose compilation takes a fifth of the time of a small report."""

import hashlib
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import jinja2
from jinja2.bccache import Bucket, BytecodeCache

from testbed.errors import IncompleteError, UserError
from testbed.paths import get_cache_dir, restore_ownership
from testbed.system.atomic_write import write_atomically


class TemplateCache(BytecodeCache):
    """Cache for an environment with these options. Jinja itself discards an entry whose template has changed."""

    def __init__(self, options: Mapping[str, object]) -> None:
        self._compiler = f"{sys.implementation.cache_tag} {jinja2.__version__} {options}"

    def load_bytecode(self, bucket: Bucket) -> None:
        with suppress(Exception):  # a missing or damaged entry is compiled again
            bucket.bytecode_from_string(self._get_path(bucket).read_bytes())

    def dump_bytecode(self, bucket: Bucket) -> None:
        path = self._get_path(bucket)
        with suppress(OSError, UserError, IncompleteError), restore_ownership(path.parent):
            path.parent.mkdir(exist_ok=True)
            write_atomically(path, bucket.bytecode_to_string())

    def _get_path(self, bucket: Bucket) -> Path:
        key = hashlib.sha256(f"{self._compiler} {bucket.key}".encode()).hexdigest()[:16]
        return get_cache_dir() / "reports" / f"template-{key}"
