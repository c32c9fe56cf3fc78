"""Tests of advisory file locks."""

import errno
import fcntl
from pathlib import Path

import pytest

from testbed.engines.images.cache import find_partial_images
from testbed.engines.virtual.kernel.build import lock_build
from testbed.errors import UserError
from testbed.record.run_dir import lock_experiment
from testbed.runner.cluster.mirror import Mirror, release_mirrors
from testbed.system import locks
from testbed.system.locks import lock_file, lock_run_file
from testbed.system.workdirs import WorkDir, find_orphaned_workdirs
from testbed.usercode.confinement.changes import create_storage
from testbed.workload.datasets.cache import lock_dataset


def test_lock_is_exclusive_until_closed(tmp_path: Path) -> None:
    with lock_file(tmp_path / "lock"), pytest.raises(BlockingIOError):
        lock_file(tmp_path / "lock", blocking=False)
    lock_file(tmp_path / "lock", blocking=False).close()


@pytest.fixture(params=[errno.ENOSYS, errno.ENOLCK])
def warnings(request, tmp_path, monkeypatch):
    """Make `flock` fail, and return the list of warnings about it."""

    def fail(*_):
        raise OSError(request.param, "unsupported")

    logged = []
    monkeypatch.setattr(fcntl, "flock", fail)
    monkeypatch.setattr(locks, "_unlocked_dirs", set())
    monkeypatch.setattr(locks.log, "warning", lambda *arguments: logged.append(arguments))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    return logged


def test_missing_locks_get_one_warning(tmp_path, warnings):
    with lock_experiment(tmp_path / "x"), lock_dataset("mine"), lock_build(print):
        assert len(warnings) == 1


def test_array_task_needs_locks(tmp_path, warnings, monkeypatch):
    monkeypatch.setenv("SLURM_ARRAY_TASK_ID", "0")
    with pytest.raises(UserError, match=r"job array.*--cluster slurm"), lock_experiment(tmp_path / "x"):
        pass
    assert not warnings


def test_nothing_shared_is_cleaned_up_without_locks(tmp_path, warnings):
    with create_storage() as first, create_storage():
        assert first.exists()
    (tmp_path / "wan-testbed/images/a.part").mkdir(parents=True)
    assert not list(find_partial_images())
    workdir = WorkDir()
    assert workdir.path not in find_orphaned_workdirs()
    workdir.remove()
    mirror = Mirror("name")
    mirror.update({"/project/a.py": b""}, [])
    mirror.locate("/project/output").touch()
    mirror.update({"/project/a.py": b""}, [])
    release_mirrors()
    assert mirror.locate("/project/output").exists()


def test_processes_of_a_run_exclude_each_other_without_locks(tmp_path, warnings, monkeypatch):
    monkeypatch.setattr(locks, "MARKER_TIMEOUT", 0)
    with lock_run_file(tmp_path / "a"), pytest.raises(TimeoutError), lock_run_file(tmp_path / "a"):
        pass
    assert not list(tmp_path.iterdir())
