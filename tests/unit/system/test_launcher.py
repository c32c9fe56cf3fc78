"""Tests of the launcher and of exit notification, which replace host programs and recent system calls."""

import errno
import os
import select
import subprocess
import sys

import pytest

from testbed.system import pidfd
from testbed.system.signals import KILL_WITH_PARENT
from tests.support.timeout import TIMEOUT


def test_sets_affinity_and_default_signal_dispositions():
    core = max(os.sched_getaffinity(0))
    command = [*KILL_WITH_PARENT, "--cpu", str(core), "cat", "/proc/self/status"]
    status = dict(
        line.split(":\t") for line in subprocess.check_output(command, text=True, timeout=TIMEOUT).splitlines()
    )
    assert status["Cpus_allowed_list"] == str(core)
    assert not int(status["SigIgn"], 16) & 1 << 12  # SIGPIPE is signal 13


def test_command_dies_with_its_parent():
    command = [*KILL_WITH_PARENT, "sh", "-c", "echo started; exec sleep 3600"]
    script = f"import subprocess; subprocess.Popen({command!r}, stdin=subprocess.DEVNULL); input()"
    with subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout.readline() == b"started\n"
        parent.kill()
        assert parent.communicate(timeout=TIMEOUT)[0] == b""  # the pipe is closed only when the command has exited


@pytest.mark.parametrize("has_pidfd", [True, False])
def test_exit_fd_becomes_readable_without_reaping(monkeypatch, has_pidfd):
    def unsupported(pid):
        raise OSError(errno.ENOSYS, "Function not implemented")

    monkeypatch.delattr(os, "pidfd_open", raising=False)  # as in conda-forge's Python
    if not has_pidfd:
        monkeypatch.setattr(pidfd, "pidfd_open", unsupported)
    with subprocess.Popen(["sh", "-c", "read line; exit 3"], stdin=subprocess.PIPE) as child:
        fd = pidfd.open_exit_fd(child.pid)
        assert select.select([fd], [], [], 0.05)[0] == []
        child.stdin.close()
        assert select.select([fd], [], [], TIMEOUT)[0] == [fd]
        os.close(fd)
        assert child.wait(TIMEOUT) == 3
