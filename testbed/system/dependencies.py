"""Checks of the installed Python packages, and commands to install them."""

import os
import platform
import sys
import tomllib
from importlib.metadata import PackageNotFoundError, requires, version
from pathlib import Path

from packaging.requirements import Requirement

from testbed.paths import IMPORT_ROOT
from testbed.system.checks import Check

PROJECT = "wan-testbed"


def check_python() -> Check:
    """Check all required packages except Mininet, which only some engines use."""
    required = [requirement for requirement in map(Requirement, _read_requirements()) if requirement.name != "mininet"]
    errors = [error for requirement in required if (error := _check_version(requirement))]
    status = ", ".join(errors) or f"Python {platform.python_version()}, torch {version('torch')}"
    return Check("Python and its packages", not errors, status, format_install_command() if errors else "")


def format_install_command(package: str = "") -> str:
    """Return the command that installs `package`, or all dependencies, for the running interpreter."""
    stamp = Path(sys.prefix) / "wan-testbed.key"
    if stamp.exists() and not package:  # removing the stamp forces a reinstall
        chdir = "" if Path.cwd() == IMPORT_ROOT else f"-C {shorten_path(IMPORT_ROOT)} "
        return f"rm {shorten_path(stamp)} && make {chdir}setup"
    if not package:  # use an editable install for a checkout
        checkout = (IMPORT_ROOT / "pyproject.toml").is_file()
        package = f"-e {shorten_path(IMPORT_ROOT)}" if checkout else PROJECT
    return f"{shorten_path(sys.executable)} -m pip install {package}"


def format_invocation() -> str:
    """Return the shell command that invokes this program."""
    program = Path(sys.argv[0])
    return f"{shorten_path(sys.executable)} -m testbed" if program.name == "__main__.py" else shorten_path(program)


def shorten_path(location: str | Path) -> str:
    """Return a relative path for locations under the current directory, and an absolute path otherwise."""
    path, cwd = Path(os.path.abspath(location)), Path.cwd()
    return str(path.relative_to(cwd)) if path.is_relative_to(cwd) else str(path)


def _read_requirements() -> list[str]:
    try:
        return requires(PROJECT) or []
    except PackageNotFoundError:  # running from a checkout that is not installed
        with (IMPORT_ROOT / "pyproject.toml").open("rb") as file:
            return list(tomllib.load(file)["project"]["dependencies"])


def _check_version(requirement: Requirement) -> str:
    if requirement.marker is not None and not requirement.marker.evaluate({"extra": ""}):
        return ""
    try:
        installed = version(requirement.name)
    except PackageNotFoundError:
        return f"{requirement.name} is not installed"
    if requirement.specifier.contains(installed, prereleases=True):
        return ""
    return f"{requirement.name} {installed} does not satisfy {requirement.specifier}"
