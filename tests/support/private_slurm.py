"""A real Slurm cluster of two nodes in its own namespaces, and an ordinary user on its login node. It needs root."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.orphans import ROOT

UID = 54321
PROGRAMS = ("slurmctld", "slurmd", "sbatch", "munged", "ip", "openssl")
_PATH = f"{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"
_NAMESPACES = ("--net", "--uts", "--mount", "--pid")


def find_missing_requirement() -> str:
    """Return why the cluster cannot start, or an empty string."""
    if not all(shutil.which(program, path=_PATH) for program in PROGRAMS):
        return "needs Slurm: testbed/setup/packages.sh slurm"
    if os.geteuid() or subprocess.call(["unshare", *_NAMESPACES, "true"], stderr=subprocess.DEVNULL):
        return "needs root, with the right to create namespaces"
    return ""


@dataclass(frozen=True)
class Login:
    """The user's shell on the login node."""

    pid: int
    home: Path
    """The user's home, as seen from outside."""
    cwd: Path

    def enter(self, name: str) -> Login:
        """Return a shell in a new subdirectory."""
        self.run(f"mkdir {name}")
        return Login(self.pid, self.home, self.cwd / name)

    def start(self, script: str) -> subprocess.Popen[str]:
        """Start a Bash script, which stops at its first error."""
        command = ["nsenter", f"--target={self.pid}", *_NAMESPACES, f"--setuid={UID}", f"--setgid={UID}"]
        command += ["env", f"--chdir=/srv/{self.cwd.relative_to(self.home)}", "bash", "-ec", script]
        env = {"HOME": "/srv", "USER": "user", "LANG": "C.UTF-8", "PATH": _PATH, "PYTHONPATH": str(ROOT)}
        return subprocess.Popen(
            command, env=env, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )

    def run(self, script: str, code: int = 0, timeout: float = 600) -> str:
        """Run a Bash script, check its exit code and return its output."""
        process = self.start(script)
        output, _ = process.communicate(timeout=timeout)
        assert process.returncode == code, f"{script}\n{output}\n{self.read_logs()}"
        return output.strip()

    def wait_for_jobs(self, timeout: float = 600) -> None:
        """Wait until the queue is empty."""
        self.run('while [ -n "$(squeue --noheader)" ]; do sleep 0.5; done', timeout=timeout)

    def read_logs(self) -> str:
        """Return the output of the jobs that were submitted in this directory."""
        return "".join(path.read_text() for path in sorted(self.cwd.glob("slurm-*.out")))


@contextmanager
def start_slurm(home: Path) -> Iterator[Login]:
    """Create the user's `home`, and run the cluster until the block ends."""
    home.mkdir()
    os.chown(home, UID, UID)
    shared = sorted({str(ROOT), sys.prefix, sys.base_prefix} - {"/usr"})
    command = ["unshare", *_NAMESPACES, "--kill-child", "--mount-proc", "bash", str(Path(__file__).with_suffix(".sh"))]
    with subprocess.Popen(
        [*command, str(home), *shared], env={"PATH": _PATH}, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        try:
            assert process.stdout is not None and process.stdout.readline() == b"ready\n", "Slurm did not start"
            pid = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
            yield Login(pid, home, home)
        finally:
            process.kill()


def read_tables(results: Path) -> dict[Path, bytes]:
    """Return the tables of all runs and trials, by relative path."""
    return {path.relative_to(results): path.read_bytes() for path in results.glob("**/seed=*/**/*.parquet")}
