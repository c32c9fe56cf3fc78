"""Guest script that executes a run in which w2 crashes with SIGSEGV at startup."""

import json
import os
import signal
import sys

from testbed.engines.emulated import platform
from testbed.engines.emulated.session import execute_run
from testbed.engines.emulated.status import RESULTS_DIR
from testbed.engines.virtual.platform import GuestPlatform
from testbed.node.process.participant import run_participant


def run_or_crash(context, placement, pipes, setns):
    if placement.name == "w2":
        os.kill(os.getpid(), signal.SIGSEGV)
    run_participant(context, placement, pipes, setns)


setattr(platform, run_participant.__name__, run_or_crash)
execute_run(json.loads(sys.argv[1]), RESULTS_DIR, GuestPlatform({}))
