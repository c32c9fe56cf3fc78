"""Tests of atomic writes and of error reporting on a full disk."""

import errno
import resource
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from matplotlib.figure import Figure

from testbed.analysis.figures.comparison import save_figure
from testbed.errors import UserError, convert_write_errors
from testbed.record.run_dir import RunDir
from testbed.system.atomic_write import write_atomically


@contextmanager
def full_disk() -> Iterator[None]:
    """Simulate a full disk by limiting files to 100 bytes."""
    old_limit = resource.getrlimit(resource.RLIMIT_FSIZE)
    handler = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, old_limit[1]))
    try:
        yield
    finally:  # before pytest reports the outcome, possibly to a file
        resource.setrlimit(resource.RLIMIT_FSIZE, old_limit)
        signal.signal(signal.SIGXFSZ, handler)


@full_disk()
def test_failed_write_keeps_previous_content(tmp_path: Path) -> None:
    page = tmp_path / "new" / "report.html"
    assert write_atomically(page, "first") == page
    with pytest.raises(OSError, match=str(page)) as excinfo:
        write_atomically(page, "x" * 101)
    assert (excinfo.value.errno, excinfo.value.filename) == (errno.EFBIG, str(page))
    assert page.read_text() == "first"
    assert list(page.parent.iterdir()) == [page]


@pytest.mark.draws
@full_disk()
def test_figure_write_error_includes_path_and_cause(tmp_path: Path) -> None:
    pattern = rf"^{tmp_path}/a\.png cannot be written: File too large; copy the results$"
    with pytest.raises(UserError, match=pattern), convert_write_errors("copy the results"):
        save_figure(Figure(), tmp_path, "a")
    assert list(tmp_path.iterdir()) == []


def test_follows_symlink(tmp_path: Path) -> None:
    (tmp_path / "link.csv").symlink_to(tmp_path / "target.csv")
    write_atomically(tmp_path / "link.csv", b"a")
    assert (tmp_path / "link.csv").is_symlink()
    assert (tmp_path / "target.csv").read_bytes() == b"a"


@full_disk()
def test_reports_failure_when_marker_is_unwritable(tmp_path: Path) -> None:
    run_dir = RunDir(tmp_path / "run")
    run_dir.fail("a long reason " * 10)
    assert run_dir.failure is None
    assert run_dir.error_message == f"{run_dir.path} cannot be written; free up disk space"
    run_dir.fail("short")
    assert run_dir.error_message == "short\n"
