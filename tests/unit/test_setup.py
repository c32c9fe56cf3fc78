"""Tests of the setup scripts: idempotence and error messages."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from testbed.setup.requirements import list_requirements
from tests.support.timeout import TIMEOUT

ROOT = Path(__file__).parents[2]
SETUP = ROOT / "testbed" / "setup"

TOOLS = ["sh", "env", "cat", "chmod", "cp", "cut", "date", "dirname", "grep", "mkdir", "mktemp", "rm", "sed"]
TOOLS += ["cksum", "sleep", "tail", "uname"]

ALL_INSTALLED = 'shift 3; for package; do echo "$package installed"; done'
WITHOUT_FLEX_AND_BC = (
    'shift 3; for package; do case $package in flex|bc) echo "$package not-installed";; '
    '*) echo "$package installed";; esac; done; exit 1'
)


def run(command: list[str], **options: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command,
        check=False,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        **options,
    )


class FakeMachine:
    """An isolated PATH with basic utilities and stub executables."""

    def __init__(self, root: Path) -> None:
        self.bin = root / "bin"
        self.bin.mkdir()
        for tool in TOOLS:
            path = shutil.which(tool)
            assert path
            (self.bin / tool).symlink_to(path)
        self.stub("id", "echo 1000")
        self.stub("apt-get", 'echo "apt-get $*"')

    def stub(self, name: str, script: str) -> None:
        program = self.bin / name
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)

    def run(self, script: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": str(self.bin), "TMPDIR": str(self.bin.parent), **variables}
        return run([str(script), *arguments], env=environment)


@pytest.fixture
def machine(tmp_path: Path) -> FakeMachine:
    return FakeMachine(tmp_path)


def test_skips_installed_packages(machine: FakeMachine) -> None:
    machine.stub("dpkg-query", ALL_INSTALLED)
    machine.stub("apt-get", "exit 1")
    result = machine.run(SETUP / "packages.sh")
    assert result.returncode == 0, result.stderr
    assert "up to date" in result.stdout
    assert [entry.name for entry in machine.bin.parent.iterdir()] == ["bin"]  # the log was removed


def test_prints_install_command_without_root_or_sudo(machine: FakeMachine) -> None:
    machine.stub("dpkg-query", WITHOUT_FLEX_AND_BC)
    result = machine.run(SETUP / "packages.sh")
    assert result.returncode == 2
    assert "not installed: flex bc" in result.stderr
    lines = [line.strip() for line in result.stderr.splitlines()]
    assert "apt-get update && apt-get install -y --no-install-recommends flex bc" in lines


def test_updates_index_then_installs_missing_packages(machine: FakeMachine) -> None:
    marker, sudo_log = machine.bin / "installed", machine.bin / "sudo.log"
    machine.stub("dpkg-query", f"if [ -e {marker} ]; then {ALL_INSTALLED}; else {WITHOUT_FLEX_AND_BC}; fi")
    machine.stub("sudo", f'echo "$*" >>{sudo_log}; case "$*" in *install*) : >{marker}; esac')
    result = machine.run(SETUP / "packages.sh")
    assert result.returncode == 0, result.stderr
    commands = [line.split("Timeout=300 ")[1] for line in sudo_log.read_text().splitlines() if "apt-get" in line]
    assert commands == ["update", "install --no-install-recommends flex bc"]
    assert "installing flex bc" in result.stdout


def test_failed_install_shows_apt_output(machine: FakeMachine) -> None:
    machine.stub("dpkg-query", WITHOUT_FLEX_AND_BC)
    machine.stub("sudo", 'case "$*" in *install*) echo "E: Unable to locate package flex"; exit 100; esac')
    result = machine.run(SETUP / "packages.sh")
    assert result.returncode == 1
    assert "E: Unable to locate package flex" in result.stderr
    assert "universe" in result.stderr


def test_rejects_unsupported_distribution(machine: FakeMachine) -> None:
    (machine.bin / "apt-get").unlink()
    result = machine.run(SETUP / "packages.sh")
    assert result.returncode == 2
    assert "Debian" in result.stderr


class Project:
    """A copy of the inputs of environment.sh, with a stub Python that logs pip calls."""

    def __init__(self, root: Path, machine: FakeMachine) -> None:
        self.root = root / "project"
        self.script = self.root / "testbed" / "setup" / "environment.sh"
        shutil.copytree(SETUP, self.script.parent)
        shutil.copy(ROOT / "pyproject.toml", self.root)
        self._machine = machine
        machine.stub(
            "python",
            f"""
            case "$*" in
                *version_info\\[*) echo 3.15.2 ;;
                *version_info*) exit 0 ;;
                *"-m venv"*) mkdir -p .venv/bin; cp {machine.bin}/python .venv/bin/python ;;
                *"pip install"*) echo "$*" >>pip.log; : >.venv/bin/testbed; chmod +x .venv/bin/testbed ;;
            esac""",
        )

    def run(self, **variables: str) -> subprocess.CompletedProcess[str]:
        (self.root / "pip.log").unlink(missing_ok=True)
        return self._machine.run(self.script, **{"PYTHON": "python", **variables})

    def read_installs(self) -> list[str]:
        """Return the requirements of each `pip install` call."""
        log = self.root / "pip.log"
        lines = log.read_text().splitlines() if log.exists() else []
        return [line.split("version-check ")[1] for line in lines]


@pytest.fixture
def project(tmp_path: Path, machine: FakeMachine) -> Project:
    return Project(tmp_path, machine)


def test_creates_environment_once(project: Project) -> None:
    first = project.run(TORCH="torch==2.9.0")
    assert first.returncode == 0, first.stderr
    assert project.read_installs() == ["torch==2.9.0+cpu", "-e .[test]"]
    assert "up to date" in project.run(TORCH="torch==2.9.0").stdout
    assert project.read_installs() == []


def test_extras_accumulate(project: Project) -> None:
    for extras, expected in (("basics", ".[basics]"), ("test", ".[test,basics]")):
        assert project.run(TESTBED_EXTRAS=extras).returncode == 0
        assert project.read_installs()[-1] == f"-e {expected}"
    assert "up to date" in project.run(TESTBED_EXTRAS="basics").stdout
    assert "up to date" in project.run(TESTBED_EXTRAS="basics,test").stdout


def test_updates_environment_when_dependencies_change(project: Project) -> None:
    project.run()
    marker = project.root / ".venv" / "mark"
    marker.touch()
    for file in ("pyproject.toml", "testbed/setup/constraints.txt"):
        with (project.root / file).open("a") as stream:
            stream.write("# changed\n")
        assert "installed" in project.run().stdout
    assert project.run(TORCH="torch>=2.16").returncode == 0
    assert project.read_installs() == ["torch>=2.16", "-e .[test]"]
    assert marker.exists()  # updated in place


def test_applies_version_constraints(project: Project) -> None:
    project.run()
    log = (project.root / "pip.log").read_text().splitlines()
    assert log and all("-c testbed/setup/constraints.txt" in line for line in log)
    pinned = {line.partition("==")[0] for line in (SETUP / "constraints.txt").read_text().splitlines()}
    assert {"mypy", "pandas-stubs", "ruff", "pytest", "numpy"} <= pinned
    assert "torch" not in pinned  # the build depends on the machine


def test_retries_interrupted_install(project: Project) -> None:
    project.run()
    (project.root / ".venv" / "wan-testbed.key").unlink()
    assert "installed" in project.run().stdout


def test_rejects_old_python(project: Project, machine: FakeMachine) -> None:
    machine.stub("old", 'case "$*" in *version_info\\[*) echo 3.14.8 ;; *) exit 1 ;; esac')
    result = project.run(PYTHON="old")
    assert result.returncode == 2
    assert "Python 3.14.8, but 3.15 or later is required" in result.stderr
    assert "make setup PYTHON=" in result.stderr


def test_reports_missing_python(project: Project) -> None:
    result = project.run(PYTHON="/no/python")
    assert result.returncode == 2
    assert "no Python at '/no/python'" in result.stderr


def test_makefile_lists_its_targets() -> None:
    if shutil.which("make") is None:
        pytest.skip("make is not installed")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    result = run(["make", "help"], cwd=ROOT, env=environment)
    for target in ("run-experiment", "test", "check", "setup", "clean"):
        assert f"make {target}" in result.stdout


@pytest.mark.parametrize("has_apt", [True, False])
def test_optional_packages_are_skipped_without_root_or_apt(machine: FakeMachine, has_apt: bool) -> None:
    machine.stub("dpkg-query", WITHOUT_FLEX_AND_BC)
    machine.stub("sudo", "exit 1")  # not a sudoer
    if not has_apt:
        (machine.bin / "apt-get").unlink()
    result = machine.run(SETUP / "packages.sh", "--optional", "kernel")
    assert (result.returncode, result.stderr) == (0, "")
    assert ("not installed: flex bc" if has_apt else "no apt") in result.stdout


@pytest.mark.parametrize(
    ("failing", "expected"),
    [
        ("*nothing*", ["torch==2.9.0+cpu"]),
        ('*"check torch==2.9.0+cpu"', ["torch==2.9.0+cpu", "PROBE", "--no-deps INDEX", "torch==2.9.0+cpu"]),
        ("*+cpu", ["torch==2.9.0+cpu", "PROBE", "torch==2.9.0"]),
    ],
    ids=["configured", "CPU index", "unreachable"],
)
def test_prefers_cpu_build_of_pytorch(
    project: Project, machine: FakeMachine, failing: str, expected: list[str]
) -> None:
    script = (machine.bin / "python").read_text().partition("\n")[2]
    reject = f'case "$*" in {failing}) grep -qs "check --no-deps" pip.log || {{ echo "$*" >>pip.log; exit 1; }} ;; esac'
    machine.stub("python", f"{reject}\n{script}")
    assert project.run(TORCH="torch==2.9.0", TORCH_INDEX="file:///cpu", TESTBED_EXTRAS="").returncode == 0
    index = "--index-url file:///cpu torch==2.9.0+cpu"
    installs = ["PROBE" if line == index else line.replace(index, "INDEX") for line in project.read_installs()]
    assert installs == [*expected, "-e ."]
    assert ("--retries 0 --timeout 5" in (project.root / "pip.log").read_text()) == ("PROBE" in expected)


def test_cuda_build_is_installed_on_request_and_then_kept(project: Project, machine: FakeMachine) -> None:
    script = (machine.bin / "python").read_text().partition("\n")[2]
    machine.stub("python", f'case "$*" in *"pip uninstall"*) echo "$*" >>pip.log; exit 0 ;; esac\n{script}')
    assert project.run(TORCH="torch==2.9.0", TORCH_BUILD="cuda").returncode == 0
    assert "uninstall" in (project.root / "pip.log").read_text()  # a CPU build would satisfy the requirement
    (library := project.root / ".venv/lib/python3.15/site-packages/torch/lib").mkdir(parents=True)
    (library / "libtorch_cuda.so").touch()
    assert "installed" in project.run(TORCH="torch==2.9.0").stdout
    log = (project.root / "pip.log").read_text()
    assert "torch==2.9.0" in log and "+cpu" not in log


def test_macos_installs_plain_pytorch(project: Project, machine: FakeMachine) -> None:
    (machine.bin / "uname").unlink()
    machine.stub("uname", "echo Darwin")
    project.run(TORCH="torch==2.9.0")
    assert project.read_installs() == ["torch==2.9.0", "-e .[test]"]


@pytest.mark.parametrize(
    ("forwarding", "engine", "expected"),
    [("routed", "virtual", []), ("sdn", "virtual", ["sdn"]), ("sdn", "sim", [])],
)
def test_open_vswitch_is_required_only_for_emulated_sdn(tmp_path, monkeypatch, forwarding, engine, expected) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("TESTBED_CLUSTER", raising=False)
    (tmp_path / "x.yaml").write_text(f"""
network:
  sites: {{a: {{hosts: [server, w1]}}, b: {{hosts: [w2]}}}}
  links: [{{between: [a, b], bandwidth: 20 Mbit/s, rtt: 20 ms}}]
  server: server
  forwarding: {forwarding}
workload: {{data: mnist, model: softmax, batch_size: 32, lr: 0.1}}
compute: {{step: 20 ms}}
algorithms: [ssgd]
horizon: {{time: 2 s, evaluate_every: 1 s, target: 80%}}
engine: {engine}
""")
    assert list_requirements(tmp_path / "x.yaml") == {"packages": expected, "extras": expected, "datasets": ["mnist"]}
