"""The list of annotations, which every cache of results watches."""

import hashlib
from pathlib import Path

from testbed.record import caveat
from testbed.record.annotations import (
    calibration,
    descriptions,
    display_names,
    energy,
    plotted_metrics,
    pricing,
    scale_error,
    seed_plan,
    selection,
    tuned_entries,
)
from testbed.record.annotations.learning_rates import RATES_FILE, TRIALS_FILE, TUNING_FILE
from testbed.record.provenance import invocation

SHARED_FILES = (invocation.FILE, RATES_FILE, TRIALS_FILE, TUNING_FILE)
"""The annotations that a sweep stores once for all its configurations."""
FILES = (
    *SHARED_FILES,
    calibration.FILE,
    caveat.FILE,
    descriptions.FILE,
    display_names.FILE,
    energy.FILE,
    plotted_metrics.FILE,
    pricing.FILE,
    scale_error.FILE,
    seed_plan.FILE,
    selection.FILE,
    tuned_entries.FILE,
)


def hash_annotations(root: Path) -> str:
    """Return a digest of the annotations that apply to an experiment, a sweep or a configuration.

    It depends on their contents, because every command may write them again.
    """
    paths = [root / name for name in FILES]
    paths += [root.parent / name for name in SHARED_FILES]
    contents = [_read_if_possible(path) for path in paths]
    return hashlib.sha256(repr(contents).encode()).hexdigest()


def _read_if_possible(path: Path) -> bytes | None:
    try:
        return path.read_bytes() if path.is_file() else None
    except OSError:  # reported when the results are loaded
        return None
