"""A record of an experiment's last report, so that a repeated command need not draw it again.

The record is in the user's cache directory, because results may come from someone else.
"""

from __future__ import annotations

import hashlib
import os
import pickle
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.atomic_write import write_atomically
from testbed.errors import IncompleteError, UserError
from testbed.paths import PACKAGE, get_cache_dir
from testbed.record.annotations.files import FILES as ANNOTATIONS
from testbed.record.annotations.files import hash_annotations
from testbed.record.provenance.environment import hash_package
from testbed.record.run_dir import LOCK_FILE
from testbed.runner.reporting.comparison import REPORT_FILE, DirectoryComparison, ExperimentComparison

if TYPE_CHECKING:
    from testbed.analysis.report.section import SectionBuilder

LIBRARIES = ("matplotlib", "numpy", "pandas", "plotly")


def restore_report(comparison: DirectoryComparison, sections: Sequence[SectionBuilder]) -> list[Path]:
    """Return the files of the last report if neither they nor their inputs have changed, or else an empty list.

    The comparison then also gets that report's bottlenecks, which take longer than the rest of the result.
    """
    try:
        digest, _, content = _get_record_path(comparison).read_bytes().partition(b"\n")
        if digest != _hash_state(comparison, sections):
            return []
        files, bottlenecks = pickle.loads(content)
    except (OSError, EOFError, pickle.UnpicklingError):
        return []
    if isinstance(comparison, ExperimentComparison):
        comparison.analysis.bottlenecks = bottlenecks
    return list(files)


def record_report(comparison: DirectoryComparison, sections: Sequence[SectionBuilder], files: Sequence[Path]) -> None:
    """Record the files that were just written, unless a part failed, whose warning must then appear again."""
    is_complete = any(file.name == REPORT_FILE for file in files)
    if not is_complete or any(analysis.guard.caveats for _, analysis in comparison.comparisons):
        return
    bottlenecks = None
    if isinstance(comparison, ExperimentComparison):
        bottlenecks = comparison.analysis.bottlenecks
    path = _get_record_path(comparison)
    with suppress(OSError, UserError, IncompleteError):  # the cache may be read-only or full
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, _hash_state(comparison, sections) + b"\n" + pickle.dumps((files, bottlenecks)))


def _get_record_path(comparison: DirectoryComparison) -> Path:
    return get_cache_dir() / "reports" / hashlib.sha256(bytes(comparison.path.resolve())).hexdigest()[:32]


def _hash_state(comparison: DirectoryComparison, sections: Sequence[SectionBuilder]) -> bytes:
    """Return a digest of the result, the stored files, the outputs and the code that draws them."""
    state: list[object] = [comparison.path, comparison.subdir, comparison.sweep]
    for _, results in comparison.configs:
        state += [list(results.specs), results.power, results.pricing]
    if isinstance(comparison, ExperimentComparison):
        state += [comparison.analysis.guard.call("a tool's section", build, comparison.results) for build in sections]
    state += [hash_package(), *map(version, LIBRARIES)]
    state += _describe_files(PACKAGE / "analysis" / "report")  # templates, styles and scripts
    state += _describe_files(comparison.path)
    return hashlib.sha256(ascii(state).encode()).hexdigest().encode()


def _describe_files(root: Path) -> Iterator[object]:
    for directory, _, names in sorted(os.walk(root)):
        if any(name in ANNOTATIONS for name in names):
            yield directory, hash_annotations(Path(directory))
        for name in sorted(names):
            path = Path(directory, name)
            if name not in (LOCK_FILE, *ANNOTATIONS) and path.suffix != ".pyc":
                status = path.stat()
                yield path, status.st_size, status.st_mtime_ns
