"""Tests of how set-up chooses Python and excludes other set-ups, on a machine of stand-in interpreters."""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.timeout import TIMEOUT
from tests.unit.test_setup import ALL_INSTALLED, ROOT, SETUP, WITHOUT_FLEX_AND_BC, FakeMachine

pytestmark = pytest.mark.exhaustive

# Answers the probe, creates environments and logs installations. An installation waits while the file `hold` exists.
INTERPRETER = """#!/bin/sh
case "$*" in
    *version_info*) printf '%s\\n' {version} {path} {path} {flags} ;;
    "-m venv"*) mkdir -p "$4/bin"; cp {path} "$4/bin/python"; echo "$4 {version}" >>created ;;
    "-c import pip") [ -e "${{0%/*}}/pip" ] ;;
    "-m ensurepip"*) : >"${{0%/*}}/pip" ;;
    "-m pip install"*)
        for last; do :; done
        echo "$last" >>installed
        while [ -e hold ]; do sleep 0.02; done
        [ ! -e offline ] || exit 1
        cp {path} "${{0%/*}}/testbed" ;;
esac
"""


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


class Host(FakeMachine):
    """Ubuntu 22.04 on ARM, where no kernel is built, with a copy of the scripts whose system paths lead to it."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.root = root
        self.project = root / "my project"
        self.setup = self.project / "testbed/setup"
        self.processes: list[subprocess.Popen[bytes]] = []
        shutil.copytree(SETUP, self.setup, ignore=shutil.ignore_patterns("__pycache__"))
        shutil.copy(ROOT / "pyproject.toml", self.project)
        for script in self.setup.glob("*.sh"):
            text = script.read_text()
            for path in ("/usr/bin/python3", "/var/lib/apt", "/usr/sbin/policy-rc.d"):
                text = text.replace(path, f"{root}{path}")
            script.write_text(text)
        (root / "var/lib/apt").mkdir(parents=True)
        (self.bin / "uname").unlink()
        self.stub("uname", "echo Linux")
        self.stub("dpkg-query", ALL_INSTALLED)
        (self.bin / "python3").symlink_to(self.add_python("usr/bin/python3", "3.10.12"))

    def add_python(self, name: str, version: str, flags: str = "") -> Path:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(INTERPRETER.format(version=version, path=path, flags=flags))
        path.chmod(0o755)
        return path

    def set_up(self, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.run(self.setup / "build.sh", "--environment", HOME=str(self.root), **variables)

    def start(self, *command: str, **variables: str) -> tuple[subprocess.Popen[bytes], Path]:
        """Start a script, and return its process and the file with its output."""
        output = self.root / f"output{len(self.processes)}"
        env = {"PATH": str(self.bin), "HOME": str(self.root), "TMPDIR": str(self.root), **variables}
        argv = [str(self.setup / command[0]), *command[1:]]
        with output.open("w") as file:
            self.processes.append(
                subprocess.Popen(argv, env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file, process_group=0)
            )
        return self.processes[-1], output

    def read(self, name: str) -> list[str]:
        path = self.project / name
        return path.read_text().splitlines() if path.exists() else []


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    host = Host(tmp_path)
    yield host
    for process in host.processes:
        if process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(TIMEOUT)


@pytest.mark.parametrize(
    "location",
    [
        "bin/python3.15",
        ".pyenv/versions/3.15.4/bin/python3",
        ".local/share/uv/python/cpython-3.15.4-linux-x86_64-gnu/bin/python3",
        "conda/envs/mine/bin/python3",
    ],
)
def test_prefers_a_supported_release_that_can_create_environments(host: Host, location: str) -> None:
    host.add_python("usr/bin/python3", "3.15.0rc1")
    host.add_python(".pyenv/versions/3.15.0/bin/python3", "3.15.0", "without-ensurepip")
    host.add_python(".pyenv/versions/3.15.0t/bin/python3", "3.15.0", "unusual")
    host.add_python(location, "3.15.4")
    result = host.set_up(CONDA_PREFIX=str(host.root / "conda/envs/mine"))
    assert result.returncode == 0, result.stderr
    assert host.read("created") == [".venv 3.15.4"]
    assert location in result.stdout


def test_probe_reports_a_real_interpreter_and_its_release_level(host: Host) -> None:
    script = 'step=x; . ./steps.sh; . ./python.sh; probe_python "$0" && echo "$version $identity" || echo "$problem"'
    pretend = "import sys; sys.version_info = (3, 15, 0, 'candidate', 1); exec(sys.argv[2])"
    host.stub("candidate", f'exec {sys.executable} -c "{pretend}" "$@"')
    real, candidate = (
        subprocess.check_output(["sh", "-c", script, python], cwd=host.setup, text=True, timeout=TIMEOUT)
        for python in (sys.executable, host.bin / "candidate")
    )
    assert real.split() == [sys.version.split()[0], os.path.realpath(sys.executable)]
    assert "Python 3.15.0rc1, a pre-release" in candidate


def test_uses_an_untested_version_only_as_a_last_resort(host: Host) -> None:
    host.add_python("usr/bin/python3", "3.19.0")
    host.stub("uv", "exit 1")
    result = host.set_up()
    assert host.read("created") == [".venv 3.19.0"]
    assert "uv could not install Python" in result.stdout and "may need the standard CPython" in result.stdout


def test_installs_python_with_uv_before_it_is_on_the_path(host: Host) -> None:
    python, target = host.add_python("download", "3.15.9"), host.root / ".local/share/uv/python/cpython-3.15.9/bin"
    (host.root / ".local/bin").mkdir(parents=True)
    host.stub(
        "../.local/bin/uv", f'[ "$*" = "python install 3.15" ] && mkdir -p {target} && cp {python} {target}/python3'
    )
    assert host.set_up().returncode == 0
    assert host.read("created") == [".venv 3.15.9"]


def test_tries_conda_if_uv_fails_and_installs_python_once(host: Host) -> None:
    python = host.add_python("download", "3.15.9")
    host.stub("uv", "echo no route to host; exit 2")
    host.stub("micromamba", f'mkdir -p "$5/bin"; cp {python} "$5/bin/python3"; exit 1')  # leaves an incomplete prefix
    host.stub("../conda", f'echo "$*" >>conda.log; mkdir -p "$5/bin"; cp {python} "$5/bin/python3"')
    for _ in range(2):
        assert host.set_up(CONDA_EXE=str(host.root / "conda")).returncode == 0
        shutil.rmtree(host.project / ".venv")
    assert host.read("created") == [".venv 3.15.9"] * 2
    (arguments,) = host.read("conda.log")
    assert arguments.endswith("--override-channels --channel conda-forge python=3.15")


@pytest.mark.parametrize(
    ("tool", "command"),
    [
        ("curl", "curl -LsSf https://astral.sh/uv/install.sh | sh && ~/.local/bin/uv python install 3.15"),
        ("wget", "wget -qO- https://astral.sh/uv/install.sh | sh"),
        ("none", "sudo apt-get update && sudo apt-get install -y curl ca-certificates && curl"),
    ],
)
def test_prints_a_command_for_the_system_before_installing_anything(host: Host, tool: str, command: str) -> None:
    host.stub(tool, "exit 1")
    host.stub("dpkg-query", WITHOUT_FLEX_AND_BC)
    host.add_python("bin/python3.15", "3.15.0rc1")
    result = host.run(host.setup / "build.sh", HOME=str(host.root))
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr.splitlines()[2].strip().startswith(command)
    assert not (host.project / ".venv").exists()


def test_refuses_an_explicit_pre_release(host: Host) -> None:
    host.add_python("bin/python3.15", "3.15.0rc1")
    host.add_python("usr/bin/python3", "3.15.4")
    result = host.set_up(PYTHON="python3.15")
    assert result.returncode == 2
    assert "3.15.0rc1, a pre-release" in result.stderr and "uv python install" in result.stderr


def test_environment_keeps_its_interpreter_until_another_is_named(host: Host) -> None:
    system = host.add_python("usr/bin/python3", "3.15.2")
    host.set_up(PYTHON=str(host.add_python("other/python", "3.15.1")), TESTBED_EXTRAS="test,notebook")
    activated = f"{host.project}/.venv/bin:{host.bin}"
    for variables in ({}, {"PATH": activated}, {"PATH": activated, "PYTHON": "python"}):
        assert "up to date" in host.set_up(**variables).stdout
    host.set_up(PYTHON=str(system))
    assert host.read("created") == [".venv 3.15.1", ".venv 3.15.2"]
    assert host.read("installed")[-1] == ".[test,notebook]"


def test_adopts_an_environment_without_pip_and_recreates_a_moved_one(host: Host) -> None:
    (host.project / ".venv/bin").mkdir(parents=True)
    shutil.copy(host.add_python("other/python", "3.15.1"), host.project / ".venv/bin")
    assert host.set_up().returncode == 0
    assert host.read("created") == [] and (host.project / ".venv/bin/pip").exists()
    host.project = host.project.rename(host.root / "moved")
    host.setup = host.project / "testbed/setup"
    assert host.run(host.setup / "programs.sh").returncode == 0
    assert host.set_up().returncode == 0
    assert host.read("created") == [".venv/flower 3.15.1", ".venv 3.15.1"]


def test_environment_of_an_older_python_is_replaced(host: Host) -> None:
    (host.project / ".venv/bin").mkdir(parents=True)
    shutil.copy(host.add_python("usr/bin/python3", "3.11.2"), host.project / ".venv/bin/python")
    (host.project / ".venv/wan-testbed.key").write_text("key\nnotebook,\n")
    host.add_python("bin/python3.15", "3.15.1")
    assert host.set_up().returncode == 0
    assert host.read("created") == [".venv 3.15.1"]
    assert host.read("installed")[-1] == ".[test,notebook]"


def test_extras_survive_a_failure_and_new_constraints(host: Host) -> None:
    host.add_python("usr/bin/python3", "3.15.2")
    host.set_up(TESTBED_EXTRAS="notebook")
    (host.project / "offline").touch()
    assert host.set_up(TESTBED_EXTRAS="misspelt").returncode == 1
    (host.project / "offline").unlink()
    (host.setup / "constraints.txt").write_text("numpy==2\n")
    host.set_up(TESTBED_EXTRAS="sdn")
    assert host.read("installed")[-1] == ".[sdn,notebook]"


@pytest.fixture(params=["flock", "python3"])
def holder(host: Host, request: pytest.FixtureRequest) -> subprocess.Popen[bytes]:
    """A set-up that is in the middle of an installation, and locks with one of the two programs."""
    program = shutil.which("flock") if request.param == "flock" else sys.executable
    if program is None:
        pytest.skip("flock is not installed")
    (host.bin / request.param).unlink(missing_ok=True)
    (host.bin / request.param).symlink_to(program)
    host.add_python("usr/bin/python3", "3.15.2")
    (host.project / "hold").touch()
    python = host.add_python("other/python", "3.15.1")
    process, _ = host.start("build.sh", "--environment", PYTHON=str(python), TESTBED_EXTRAS="notebook")
    wait_until(lambda: host.read("installed"))
    return process


def test_second_set_up_waits_and_extends_the_first(host: Host, holder: subprocess.Popen[bytes]) -> None:
    second, output = host.start("build.sh", "--environment")
    wait_until(lambda: "waiting up to 3600 s for another set-up" in output.read_text())
    assert len(host.read("installed")) == 1
    (host.project / "hold").unlink()
    assert (holder.wait(TIMEOUT), second.wait(TIMEOUT)) == (0, 0)
    assert host.read("created") == [".venv 3.15.1"]
    assert host.read("installed")[1::2] == [".[notebook]", ".[test,notebook]"]


def test_lock_outlives_the_environment_but_not_its_holder(host: Host, holder: subprocess.Popen[bytes]) -> None:
    shutil.rmtree(host.project / ".venv")
    for script in ("environment.sh", "data.sh", "programs.sh"):
        result = host.run(host.setup / script, TESTBED_LOCK_TIMEOUT="0")
        assert result.returncode == 1 and "another set-up still uses" in result.stderr
    os.killpg(holder.pid, signal.SIGKILL)
    (host.project / "hold").unlink()
    assert host.set_up(TESTBED_LOCK_TIMEOUT="10").returncode == 0


def test_rejects_an_invalid_lock_timeout(host: Host) -> None:
    result = host.run(host.setup / "environment.sh", TESTBED_LOCK_TIMEOUT="5m")
    assert result.returncode == 2 and "TESTBED_LOCK_TIMEOUT" in result.stderr


def test_concurrent_set_ups_run_apt_once(host: Host) -> None:
    (host.bin / "python3").unlink()
    (host.bin / "python3").symlink_to(sys.executable)
    done, log, release = (host.root / name for name in ("done", "apt.log", "release"))
    host.stub("dpkg-query", f"if [ -e {done} ]; then {ALL_INSTALLED}; else {WITHOUT_FLEX_AND_BC}; fi")
    install = f"echo install >>{log}; until [ -e {release} ]; do sleep 0.02; done; : >{done}"
    host.stub("sudo", f'case "$*" in *install*) {install}; esac')
    first, _ = host.start("packages.sh", "kernel")
    wait_until(log.exists)
    second, output = host.start("packages.sh", "kernel")
    wait_until(lambda: "waiting" in output.read_text())
    release.touch()
    assert (first.wait(TIMEOUT), second.wait(TIMEOUT)) == (0, 0)
    assert log.read_text() == "install\n" and "up to date" in output.read_text()
