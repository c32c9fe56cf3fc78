"""One call of a custom dataset's loader, whose result becomes an entry of the cache."""

import hashlib
import random
import re
import sys
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from importlib import import_module
from inspect import isfunction
from pathlib import Path
from typing import Any
from uuid import uuid4

import numpy as np

from testbed.spec.serialisation import deserialise, serialise
from testbed.spec.table_reference import TableReference, is_table
from testbed.usercode.confinement.context import is_confined
from testbed.usercode.confinement.execution import call_outside
from testbed.usercode.errors import UserCodeError
from testbed.usercode.file_references import read_sources
from testbed.usercode.inputs.variables import list_reads, name_variables
from testbed.usercode.loaded_code import list_edited_code
from testbed.usercode.loader import call_user_function, keep_torch_settings, load_function
from testbed.usercode.manifest import Manifest
from testbed.usercode.observation import ignore_data_files
from testbed.usercode.open_log import OpenEvent, pause_recording
from testbed.usercode.reference import Reference
from testbed.usercode.workload_calls import is_code
from testbed.usercode.workload_process import raise_if_interrupted
from testbed.workload.datasets import cache
from testbed.workload.datasets.base import Array, Metadata
from testbed.workload.datasets.char_lm import read_characters
from testbed.workload.datasets.user import entries
from testbed.workload.datasets.user.dependencies import stamp_paths, track_dependencies
from testbed.workload.datasets.user.fingerprint import Fingerprint, record_opens, take_fingerprint
from testbed.workload.datasets.user.global_state import watch_globals
from testbed.workload.datasets.user.lazy import allow_process_pools, is_lazy
from testbed.workload.datasets.user.lazy_inspection import SampleHashes, inspect_lazy
from testbed.workload.datasets.user.validation import PAIRED_GROUPS, check_arrays
from testbed.workload.seeding import list_changed_rngs

# The keys of an entry's record.
METADATA, CONTENT_HASH, SAMPLE_HASHES, PAIRING_HASH = "facts", "content", "sample_hashes", "pairing"
ARRAYS_HASH = "all_arrays"
"""Unlike `CONTENT_HASH`, this covers the validation split, the pairing and the metadata."""
CALL = "call"
"""What differs between calls that return the same data."""
CACHE_KEYS = {
    "num_classes": "classes", "num_samples": "samples", "min_class_size": "rarest", "num_groups": "groups",
    "std": "deviation",
}  # fmt: skip
"""On-disk keys that differ from the names of their `Metadata` fields."""
_FORMAT = 9
"""Version of the cache format. Entries in other formats are rebuilt."""
_TABLE_FORMAT = 9
"""The same for tables, whose entries also depend on how the header is found and how the files are paired."""
_IMPORTS_TORCH = re.compile(rb"^(from |import ([\w. ]+, *)*)torch", re.MULTILINE)
_called_loaders: dict[str, object] = {}
"""The version of each loader that this process has called last."""


def store_metadata(metadata: Metadata) -> dict[str, Any]:
    """Return metadata as a record holds it."""
    return {CACHE_KEYS.get(field, field): value for field, value in serialise(metadata).items()}


def hash_source(name: str) -> str:
    """Hash the cache's format, the loader's source file and its enclosing package."""
    with pause_recording():
        source = read_sources(Reference.parse(name).list_package_files())
    return f"{_TABLE_FORMAT if is_table(name) else _FORMAT}-{hashlib.sha256(source).hexdigest()}"


def load_fingerprint(entry: str) -> Fingerprint | None:
    """Return the inputs of the last call that gave an entry. Tables and texts have none."""
    stored = cache.load_metadata(f"{entry}/inputs")
    return deserialise(Fingerprint, stored["fingerprint"]) if stored else None


def save_fingerprint(entry: str, fingerprint: Fingerprint) -> None:
    """Store the inputs of a call. They are not part of the record, which every process reads many times."""
    cache.save_arrays(f"{entry}/inputs", {}, {"fingerprint": serialise(fingerprint)})


def find_current_entry(name: str, later: Fingerprint | None = None) -> str:
    """Return the latest entry whose inputs are unchanged, if any. What a `later` call wrote is no input."""
    for entry in entries.list_entries(name):
        fingerprint = load_fingerprint(entry)
        if fingerprint is None:
            continue
        if later is not None and later.digest == fingerprint.digest:
            return entry
        if fingerprint.is_current(name, later.written if later else None):
            return entry
    return ""


def load_into_cache(name: str, *, hash_samples: bool) -> tuple[str, str]:
    """Call a loader. Return the entry of its data, and that of an earlier call with the same inputs, if any."""
    hashes = SampleHashes() if hash_samples else None
    changes: dict[str, bool] = {}
    source_hash = hash_source(name)
    with ExitStack() as stack:
        events = stack.enter_context(record_opens()) if is_code(name) else []
        dependencies = stack.enter_context(track_dependencies(name))
        arrays, metadata, extra = _load_source(name, changes, hashes)
    if is_confined():  # the stamps must describe the real files
        dependencies = call_outside(stamp_paths, list(dependencies))
    record = _describe_data(arrays, metadata, extra)
    if hashes is not None and metadata.lazy_size:
        record[SAMPLE_HASHES] = hashes.digests

    fingerprint, earlier = None, ""
    if is_code(name):
        variables = name_variables(list_reads())
        fingerprint, earlier = call_outside(_identify_call, name, events, variables, bool(metadata.lazy_size))
        if edited := list_edited_code():  # the fingerprint has the new code, but the data is from the old
            fingerprint = replace(fingerprint, digest=uuid4().hex, files=dict.fromkeys(edited, "edited"))
    record[CALL] = {
        "source": source_hash, "inputs": fingerprint.digest if fingerprint else "", "globals": changes,
        "dependencies": dependencies,
    }  # fmt: skip
    identity = [record[ARRAYS_HASH], record.get(SAMPLE_HASHES)]
    if metadata.lazy_size and not is_fully_hashed(record):
        identity.append(record[CALL]["inputs"])
    entry = f"{entries.name_dataset(name)}/{hashlib.sha256(repr(identity).encode()).hexdigest()[:32]}"

    raise_if_interrupted()
    if cache.check_cache(entry, ""):
        cache.save_arrays(entry, arrays, record)
    else:  # other commands may be reading it
        cache.update_metadata(entry, record)
    if fingerprint is not None:
        save_fingerprint(entry, fingerprint)
    return entry, earlier


def is_fully_hashed(record: dict[str, Any]) -> bool:
    """Return whether a record has the digests of all samples of a lazy dataset."""
    return len(record.get(SAMPLE_HASHES, ())) == (3 if record[METADATA].get("validation_digest") else 2)


def _identify_call(name: str, events: list[OpenEvent], variables: set[str], is_lazy: bool) -> tuple[Fingerprint, str]:
    """Return the fingerprint of a call, and the entry of an earlier one with the same inputs, whose digest it keeps."""
    fingerprint = take_fingerprint(name, events, variables, is_lazy)
    entry = find_current_entry(name, fingerprint)
    earlier = load_fingerprint(entry) if entry else None
    return earlier.extend(fingerprint) if earlier else fingerprint, entry


def _describe_data(arrays: dict[str, Array], metadata: Metadata, extra: str) -> dict[str, Any]:
    # Only trials use the validation split, and only a natural partition uses the pairing.
    others = {key: array for key, array in arrays.items() if key.startswith(("validation", PAIRED_GROUPS))}
    content_hash = cache.hash_arrays({key: array for key, array in arrays.items() if key not in others})
    extra += metadata.encoding  # it determines the scores
    if extra := extra + "".join(f"/{group}" for group in metadata.group_names if not group.isdigit()):
        content_hash = hashlib.sha256(f"{content_hash}{extra}".encode()).hexdigest()  # names determine the placement
    record: dict[str, Any] = {METADATA: store_metadata(metadata), CONTENT_HASH: content_hash}
    layouts = [(key, array.shape, array.dtype.str) for key, array in arrays.items()]
    facts = content_hash if metadata.has_unseeded_rng else record  # each read of such samples gives other statistics
    record[ARRAYS_HASH] = hashlib.sha256(ascii([facts, layouts, cache.hash_arrays(others)]).encode()).hexdigest()
    if PAIRED_GROUPS in arrays:
        record[PAIRING_HASH] = cache.hash_arrays({PAIRED_GROUPS: arrays[PAIRED_GROUPS]})
    return record


def _load_source(
    name: str, changes: dict[str, bool] | None = None, hashes: SampleHashes | None = None
) -> tuple[dict[str, Array], Metadata, str]:
    """Return a dataset's arrays and metadata, and a digest of the content that is not in the arrays."""
    path = name.rpartition(":")[0]
    if is_table(name):
        from testbed.workload.datasets.user.tables.table import read_table  # imports pandas

        return *read_table(TableReference.parse(name)), ""
    result = _read_text(path) if path.endswith(".txt") else _call_loader(name, changes)
    global_rngs = list_changed_rngs(0) if is_code(name) else ()
    try:
        if is_lazy(result):
            del result
            arrays, metadata, digest = inspect_lazy(name, hashes=hashes)
        else:
            arrays, metadata = check_arrays(result)
            digest = ""
        return arrays, replace(metadata, global_rngs=global_rngs), digest
    except UserCodeError:
        raise
    except ValueError as error:
        raise UserCodeError(f"{name}: {error}") from None


def _read_text(path: str) -> dict[str, Array]:
    try:
        return read_characters(Path(path))
    except ValueError as error:
        raise UserCodeError(f"{path}: {error}; use another text file") from None


def _call_loader(name: str, changes: dict[str, bool] | None = None) -> object:
    """Import and call a loader with seeded global RNGs. PyTorch is slow to import, so it is seeded only if used.

    `changes` receives the globals that the call changes.
    """
    sources = Manifest.from_references({"data": name}).sources
    if "torch" in sys.modules or any(_IMPORTS_TORCH.search(source.path.read_bytes()) for source in sources):
        import_module("torch").manual_seed(0)
    random.seed(0)
    np.random.seed(0)
    allow_process_pools()
    with keep_torch_settings():
        function = load_function(name)
        _called_loaders[name] = function
        if "torch" not in sys.modules and isfunction(function) and "torch" in function.__code__.co_names:
            import_module("torch").manual_seed(0)
        files = [source.path for source in sources]
        with nullcontext() if changes is None else watch_globals(function, files, changes):
            return call_user_function(name, f"calling {name.rpartition(':')[2]}")


def repeat_loader(name: str) -> bool:
    """Call a loader for the globals that it sets, unless this process already has. Return whether it was called."""
    with ignore_data_files(), pause_recording():
        if name in _called_loaders and _called_loaders[name] is load_function(name):
            return False
        _call_loader(name)
    return True
