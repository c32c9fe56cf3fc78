"""Files on a full disk, which a limit on the size of files stands for."""

from __future__ import annotations

import errno
import resource
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from matplotlib.figure import Figure

from testbed.analysis.figures.comparison import save_figure
from testbed.atomic_write import write_atomically
from testbed.errors import UserError, convert_write_errors
from testbed.record.run_dir import RunFolder


@pytest.fixture
def full_disk() -> Iterator[None]:
    """No file can have more than 100 bytes."""
    former = resource.getrlimit(resource.RLIMIT_FSIZE)
    handler = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, former[1]))
    yield
    resource.setrlimit(resource.RLIMIT_FSIZE, former)
    signal.signal(signal.SIGXFSZ, handler)


def test_a_file_is_written_whole_or_not_at_all(tmp_path: Path, full_disk: None) -> None:
    page = tmp_path / "new" / "report.html"
    assert write_atomically(page, "first") == page
    with pytest.raises(OSError, match=str(page)) as fault:
        write_atomically(page, "x" * 101)
    assert (fault.value.errno, fault.value.filename) == (errno.EFBIG, str(page))
    assert page.read_text() == "first"
    assert list(page.parent.iterdir()) == [page]


def test_a_figure_that_does_not_fit_is_named_with_the_cause(tmp_path: Path, full_disk: None) -> None:
    said = rf"^{tmp_path}/a\.png cannot be written: File too large; copy the results$"
    with pytest.raises(UserError, match=said), convert_write_errors("copy the results"):
        save_figure(Figure(), tmp_path, "a")
    assert list(tmp_path.iterdir()) == []


def test_a_link_is_followed(tmp_path: Path) -> None:
    (tmp_path / "link.csv").symlink_to(tmp_path / "there.csv")
    write_atomically(tmp_path / "link.csv", b"a")
    assert (tmp_path / "link.csv").is_symlink()
    assert (tmp_path / "there.csv").read_bytes() == b"a"


def test_a_failure_that_cannot_be_written_is_still_one(tmp_path: Path, full_disk: None) -> None:
    folder = RunFolder(tmp_path / "run")
    folder.fail("a long reason " * 10)
    assert folder.failure is None
    assert folder.error_message == f"{folder.path} cannot be written; free some space on that disk"
    folder.fail("short")
    assert folder.error_message == "short\n"
