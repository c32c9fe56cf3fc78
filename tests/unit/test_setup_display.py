"""Tests of the progress display of set-up: its estimates, and build.sh in a pseudo-terminal."""

import os
import re
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from testbed.engines.virtual.kernel.progress import StateProgress
from testbed.setup.display import Step, estimate_seconds_left, format_line
from tests.support.timeout import TIMEOUT
from tests.unit.test_setup import ALL_INSTALLED, WITHOUT_FLEX_AND_BC
from tests.unit.test_setup_python import Host, wait_until

# Makes standard input the controlling terminal, so that Ctrl-C and /dev/tty work.
LOGIN = "import os, signal, sys; os.login_tty(0); signal.signal(2, signal.SIG_DFL); os.execv(sys.argv[1], sys.argv[1:])"


@pytest.mark.parametrize("seconds_per_object", [0.25, 2.0])
def test_time_left_follows_the_recent_speed_of_the_compiler(tmp_path: Path, seconds_per_object: float) -> None:
    report, kernel, now = StateProgress(tmp_path / "kernel"), Step(), 0.0
    for done in range(10, 351, 10):
        now += 10 * (5.0 if done <= 50 else seconds_per_object)
        report("compiling", done, 700)
        kernel.update((tmp_path / "kernel").read_text(), now)
    compiling = 350 * seconds_per_object
    assert 0.8 * compiling < estimate_seconds_left({"kernel": kernel}, now, 2) < 1.3 * compiling  # including linking


def test_parallel_steps_overlap_and_overdue_steps_keep_a_remainder() -> None:
    def estimate(*names: str, now: float = 0.0) -> float:
        return estimate_seconds_left({name: Step("running") for name in names}, now, 2)

    assert estimate("environment", "data") == estimate("environment") + estimate("data")
    assert estimate("environment", "kernel") == max(estimate("environment"), estimate("kernel"))
    assert estimate("environment", now=1000) > 0


@pytest.mark.parametrize("width", [10, 20, 40, 79, 200])
def test_line_fits_and_shows_the_time_left(width: int) -> None:
    line = format_line(0.5, 185, ["environment 12 s", "kernel " + "downloading " * 20], width)
    assert len(line) <= width and "3 min left" in line


class Terminal:
    """build.sh in a pseudo-terminal."""

    def __init__(self, host: Host, term: str) -> None:
        self.fd, terminal = os.openpty()
        self.output = ""
        env = {"PATH": str(host.bin), "HOME": str(host.root), "TMPDIR": str(host.root), "TERM": term}
        command = [sys.executable, "-I", "-c", LOGIN, str(host.setup / "build.sh")]
        self.process = subprocess.Popen(command, env=env, stdin=terminal)
        host.processes.append(self.process)
        os.close(terminal)

    def read_screen(self) -> list[str]:
        """Return the lines that are visible now."""
        with suppress(OSError):
            while select.select([self.fd], [], [], 0)[0] and (data := os.read(self.fd, 65536)):
                self.output += data.decode()
        return [line.rpartition("\r\x1b[K")[2] for line in re.split(r"\r*\n", self.output)]

    def wait_for(self, pattern: str) -> None:
        wait_until(lambda: re.search(pattern, self.read_screen()[-1]))

    def finish(self) -> int:
        wait_until(lambda: self.read_screen() and self.process.poll() is not None)
        self.screen = self.read_screen()
        os.close(self.fd)
        return self.process.returncode


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    """A host on x86-64 whose interpreter runs the real display, and whose kernel and pip wait while `hold` exists."""
    host = Host(tmp_path)
    host.stub("uname", 'if [ "$1" = -s ]; then echo Linux; else echo Linux x86_64; fi')
    host.stub("nice", 'shift 2; exec "$@"')
    python = host.add_python("usr/bin/python3", "3.15.1")
    cases = f"""case "$*" in
    "-I "*) exec {sys.executable} "$@" ;;
    *--ready) [ -e built ] ;;
    *--lines*)
        echo $$ >kernel.pid
        [ $# -lt 5 ] || echo running 350 700 compiling >"$5"
        while [ -e hold ]; do sleep 0.02; done
        : >built ;;
"""
    python.write_text(python.read_text().replace('case "$*" in\n', cases))
    yield host
    (host.project / "hold").unlink(missing_ok=True)
    for process in host.processes:
        process.kill()
        process.wait(TIMEOUT)


def test_one_line_covers_parallel_steps_and_yields_to_a_password_prompt(host: Host) -> None:
    done = host.root / "done"
    host.stub("dpkg-query", f"if [ -e {done} ]; then {ALL_INSTALLED}; else {WITHOUT_FLEX_AND_BC}; fi")
    prompt = "printf 'password: ' >/dev/tty; read -r _ </dev/tty"
    host.stub("sudo", f'case "$*" in -n*) exit 1 ;; -v) {prompt} ;; *install*) : >{done} ;; esac')
    (host.project / "hold").touch()
    terminal = Terminal(host, "xterm")
    terminal.wait_for("^password: $")
    assert "sudo is needed" in terminal.read_screen()[-2]
    os.write(terminal.fd, b"\n")
    terminal.wait_for(r"^set-up .* min left: environment \d+ s, kernel 350/700$")
    (host.project / "hold").unlink()
    assert terminal.finish() == 0
    assert all(re.match("packages |password: $|environment |data |$", line) for line in terminal.screen)
    assert not list(host.root.glob("wan-testbed-*"))

    repeated = Terminal(host, "xterm")
    assert repeated.finish() == 0
    assert "\x1b" not in repeated.output and all("up to date" in line for line in repeated.screen[:-1])


def test_ctrl_c_erases_the_line_and_stops_every_step(host: Host) -> None:
    (host.project / "hold").touch()
    terminal = Terminal(host, "xterm")
    terminal.wait_for("environment .* kernel 350/700")
    wait_until(lambda: host.read("installed"))  # a command that is forked just after the signal does not receive it
    os.write(terminal.fd, b"\x03")
    assert terminal.finish() == 130
    assert not any("left" in line or "Traceback" in line for line in terminal.screen)
    with pytest.raises(ProcessLookupError):
        os.kill(int(host.read("kernel.pid")[0]), 0)


@pytest.mark.parametrize("term", ["xterm", "dumb"])
def test_errors_remain_visible(host: Host, term: str) -> None:
    (host.project / "offline").touch()
    terminal = Terminal(host, term)
    assert terminal.finish() == 1
    assert any(line.startswith("environment  failed: pip could not install") for line in terminal.screen)
    assert term != "dumb" or "\x1b" not in terminal.output
