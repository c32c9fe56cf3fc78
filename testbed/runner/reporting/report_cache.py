"""A record of the report and the paper in a directory, so that a repeated command draws only what is missing.

The record is in the user's cache directory, because results may come from someone else.
"""

import hashlib
import os
import pickle
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING

lazy import matplotlib

from testbed.analysis.outputs import Outputs
from testbed.errors import IncompleteError, UserError
from testbed.paths import PACKAGE, get_cache_dir
from testbed.record.annotations.files import hash_annotations
from testbed.record.annotations.selection import list_config_dirs
from testbed.record.run_dir import LOCK_FILE
from testbed.runner.reporting.comparison import REPORT_FILE, DirectoryComparison, ExperimentComparison
from testbed.system.atomic_write import write_atomically
from testbed.version import hash_package
lazy from testbed.analysis.report.section import SectionBuilder

if TYPE_CHECKING:
    type ReportWriter = Callable[[DirectoryComparison, Sequence[SectionBuilder]], Iterable[Path]]

LIBRARIES = ("matplotlib", "numpy", "pandas", "plotly")


@contextmanager
def reuse_outputs(comparison: DirectoryComparison) -> Iterator[Outputs]:
    """Yield the outputs whose inputs have not changed, and then record the new ones.

    The comparison also gets the recorded bottlenecks, which take longer than the rest of the result. Nothing is
    recorded if a part failed, whose warning must then appear again.
    """
    directory = comparison.path / comparison.subdir
    record = get_cache_dir() / "reports" / _hash(directory.resolve())[:32]
    parts = {}
    with suppress(OSError, EOFError, pickle.UnpicklingError):
        digest, _, content = record.read_bytes().partition(b"\n")
        if digest == _hash_inputs(comparison).encode():
            parts, bottlenecks = pickle.loads(content)
            if isinstance(comparison, ExperimentComparison):
                comparison.analysis.bottlenecks = bottlenecks
    outputs = Outputs(directory, parts)
    yield outputs

    has_failed = outputs.has_failed or any(analysis.guard.caveats for _, analysis in comparison.comparisons)
    if has_failed or outputs.parts == parts:
        return
    bottlenecks = comparison.analysis.bottlenecks if isinstance(comparison, ExperimentComparison) else None
    with suppress(OSError, UserError, IncompleteError):  # the cache may be read-only or full
        content = pickle.dumps((outputs.parts, bottlenecks))
        write_atomically(record, _hash_inputs(comparison).encode() + b"\n" + content)


def update_report(
    comparison: DirectoryComparison, sections: Sequence[SectionBuilder], outputs: Outputs, write: ReportWriter
) -> list[Path]:
    """Return the files of the report, and call `write` if one has changed, or if the sections that tools add have."""
    built = []
    if isinstance(comparison, ExperimentComparison):
        built = [comparison.analysis.guard.call("a tool's section", build, comparison.results) for build in sections]
    paths = outputs.write(f"report {_hash(built)}", lambda: write(replace(comparison, outputs=outputs), sections))
    if not any(path.name == REPORT_FILE for path in paths):
        outputs.has_failed = True
    return paths


def _hash_inputs(comparison: DirectoryComparison) -> str:
    """Return a digest of the result, the stored runs, and the code and the settings that draw them."""
    state: list[object] = [comparison.path.resolve(), comparison.sweep]
    for _, results in comparison.configs:
        state += [list(results.specs), results.power, results.pricing]
    state += [hash_package(), *map(version, LIBRARIES), *_describe_style()]
    state += _describe_files(PACKAGE / "analysis" / "report")  # templates, styles and scripts
    root = comparison.path.resolve()
    for directory in (root, *list_config_dirs(root)):
        state.append(hash_annotations(directory))
        for run in sorted(directory.glob("*/seed=*")):
            state += _describe_files(run)
    return _hash(state)


def _describe_style() -> Iterator[object]:
    """Yield Matplotlib's settings, and the state of its list of fonts."""
    settings = matplotlib.rcParams
    yield [settings[key] for key in settings if key not in ("backend", "font.family")]
    yield settings["font.family"][0]  # importing the figures appends fallbacks
    yield [path.stat().st_mtime_ns for path in sorted(Path(matplotlib.get_cachedir()).glob("fontlist*.json"))]


def _describe_files(root: Path) -> Iterator[object]:
    for directory, _, names in sorted(os.walk(root)):
        for name in sorted(names):
            path = Path(directory, name)
            if name != LOCK_FILE and path.suffix != ".pyc":
                status = path.stat()
                yield path, status.st_size, status.st_mtime_ns


def _hash(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()
