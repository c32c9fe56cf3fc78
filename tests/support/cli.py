"""Commands as a user gives them, each to its end in a process of its own.

They are forked from one that has imported everything already: that takes a second, and there are hundreds of commands.
"""

from __future__ import annotations

import gc
import json
import os
import runpy
import signal
import subprocess
import sys
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from tests.support.orphans import ROOT

ACTIVATED = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
"""The PATH of an activated environment, where `python` has all libraries."""
LIMIT = 240
"""seconds that a command may take."""


def command(folder: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    """`testbed ARGUMENTS` in a folder, with these variables on top of the environment."""
    server = _server()
    assert server.stdin and server.stdout
    with TemporaryDirectory() as said:
        variables = {**os.environ, "PYTHONPATH": str(ROOT), **environment}
        order = {"folder": str(folder), "arguments": arguments, "said": said, "environment": variables}
        print(json.dumps(order), file=server.stdin, flush=True)
        try:
            code = int(server.stdout.readline())
        except BaseException:  # a test that ran out of time; the answer would be taken for that of the next command
            server.kill()
            _server.cache_clear()
            raise
        out, err = ((Path(said) / name).read_text() for name in ("out", "err"))
    assert code != -signal.SIGALRM, f"testbed {' '.join(arguments)} took more than {LIMIT} s\n{out}\n{err}"
    return subprocess.CompletedProcess(["testbed", *arguments], code, out, err)


@cache
def _server() -> subprocess.Popen[str]:
    """The process that commands are forked from. It ends with this one, as its orders end then."""
    own = {name: value for name, value in os.environ.items() if name != "COLUMNS"}  # which a command may be given
    return subprocess.Popen(
        [sys.executable, "-m", "tests.support.cli"], cwd=ROOT, env=own, text=True, stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )  # fmt: skip


def _serve() -> None:
    import testbed.analysis.figures.comparison
    import testbed.analysis.report.build
    import testbed.cli
    import testbed.node.algorithm_loader
    import testbed.spec.sweep  # noqa: F401

    gc.freeze()  # else each fork would go through all of it once more at its end
    for line in sys.stdin:
        child = os.fork()
        if child == 0:
            _carry_out(json.loads(line))
            return
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)


def _carry_out(order: dict[str, Any]) -> None:
    """Become the command."""
    signal.alarm(LIMIT)
    os.chdir(order["folder"])
    os.environ.clear()
    os.environ.update(order["environment"])
    for number, file in enumerate((os.devnull, f"{order['said']}/out", f"{order['said']}/err")):
        opened = os.open(file, os.O_RDWR | os.O_CREAT)
        os.dup2(opened, number)
        os.close(opened)
    sys.path[:1] = [order["folder"], str(ROOT)]
    sys.argv = ["testbed", *order["arguments"]]
    runpy.run_module("testbed", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _serve()
