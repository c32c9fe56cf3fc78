"""A project and a home directory, in which commands run as root or as an ordinary user."""

import os
import shutil
import stat
import subprocess
import sys
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

import pytest

from tests.support.orphans import ROOT
from tests.support.timeout import TIMEOUT

ORDINARY_ID = 54321


@dataclass
class Account:
    root: Path
    uid: int

    @property
    def project(self):
        return self.root / "files" / "my project"

    @property
    def home(self):
        return self.root / "files" / "home"

    def write(self, files):
        """Create files relative to the project, which belong to this user."""
        for name, text in files.items():
            path = self.project / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(dedent(text))
        if self.uid != os.geteuid():
            for path in (self.root, *self.root.rglob("*")):
                os.lchown(path, self.uid, self.uid)

    def start(self, *command, **variables):
        env = os.environ | {
            "HOME": str(self.home), "XDG_CACHE_HOME": str(self.root / "cache"), "TMPDIR": str(self.root / "tmp"),
            "MPLCONFIGDIR": str(self.root / "cache"), "PYTHONPATH": str(ROOT), "USER": "someone", **variables,
        }  # fmt: skip
        ids = {} if self.uid == os.geteuid() else {"user": self.uid, "group": self.uid, "extra_groups": []}
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, cwd=self.project, env=env, text=True, **pipes, **ids)

    def run(self, *command, code=0, **variables):
        """Run a command, and return its output."""
        process = self.start(*command, **variables)
        try:
            output, _ = process.communicate(timeout=TIMEOUT)
        finally:
            process.kill()
        assert process.returncode == code, output
        return output

    def snapshot(self):
        """Return the content, mode and modification time of everything in the project and the home directory."""
        state = {}
        for path in (self.root / "files").rglob("*"):
            status = path.lstat()
            content = path.read_bytes() if stat.S_ISREG(status.st_mode) else None
            state[os.path.relpath(path, self.project)] = (content, status.st_mode, status.st_mtime_ns)
        return state

    def list_processes(self):
        """Return the live processes that have this home directory."""
        found = []
        for file in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if f"HOME={self.home}\0".encode() in file.read_bytes():
                    found.append(file.parent.name)
        return found


@pytest.fixture(params=["root", "ordinary"])
def account(request):
    if request.param == "root" and os.geteuid():
        pytest.skip("requires root")
    uid = 0 if request.param == "root" else os.geteuid() or ORDINARY_ID
    account = Account(Path(tempfile.mkdtemp(dir="/tmp")), uid)  # only its owner can enter tmp_path
    request.addfinalizer(lambda: shutil.rmtree(account.root))
    for directory in (account.project, account.home, account.root / "tmp"):
        directory.mkdir(parents=True)
    account.write({"../home/notes.txt": "notes", "weights.txt": "trained", "logs/old.txt": "old"})
    try:
        account.run("unshare", "--map-root-user", "--mount", sys.executable, "-c", "import testbed")
    except (AssertionError, OSError) as error:
        pytest.skip(f"this user lacks namespaces or access to the installation: {error}")
    return account
