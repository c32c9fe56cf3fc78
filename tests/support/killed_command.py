"""`python -m tests.support.killed_command SIGNAL EVENT PATTERN ARGUMENTS...` runs `testbed ARGUMENTS...` and signals itself.

The signal is sent just before the first file operation (an audit event) whose arguments match the pattern.
"""

import os
import re
import signal
import sys

from testbed.cli import main

if __name__ == "__main__":
    name, wanted, pattern = sys.argv[1:4]
    del sys.argv[1:4]
    unsent = [signal.Signals[name]]

    def send_signal(event: str, arguments: tuple[object, ...]) -> None:
        if event == wanted and unsent and re.search(pattern, " ".join(map(str, arguments))):
            os.kill(os.getpid(), unsent.pop())

    sys.addaudithook(send_signal)
    main()
