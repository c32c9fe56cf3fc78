"""Run a `testbed` command that signals itself just before a given file operation.

Usage: python -m tests.support.killed_command SIGNAL EVENT PATTERN [ARG...]

The signal is sent at the first audit event named EVENT whose arguments match PATTERN.
"""

import os
import re
import signal
import sys

if __name__ == "__main__":  # the processes of simulated runs import this module too
    from testbed.cli import main

    name, target_event, pattern = sys.argv[1:4]
    del sys.argv[1:4]
    pending = [signal.Signals[name]]

    def send_signal(event: str, arguments: tuple[object, ...]) -> None:
        if event == target_event and pending and re.search(pattern, " ".join(map(str, arguments))):
            os.kill(os.getpid(), pending.pop())

    sys.addaudithook(send_signal)
    main()
