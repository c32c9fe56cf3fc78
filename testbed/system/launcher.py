"""Launcher that sets the parent-death signal and the CPU affinity: `python launcher.py [--cpu N] COMMAND...`.

It replaces setpriv(1) and taskset(1), which not every host has. It is run by path and imports little, to start quickly.
"""

import ctypes
import os
import signal
import sys

PR_SET_PDEATHSIG = 1


def main(command: list[str]) -> None:
    """Replace this process with `command`."""
    if command[0] == "--cpu":
        os.sched_setaffinity(0, {int(command[1])})
        command = command[2:]
    if prctl := getattr(ctypes.CDLL(None), "prctl", None):  # Linux only
        prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    for signum in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which the command would inherit
        signal.signal(signum, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)
    except OSError as error:
        sys.exit(f"cannot execute {command[0]}: {error.strerror}")


if __name__ == "__main__":
    main(sys.argv[1:])
