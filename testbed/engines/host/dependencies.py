"""Checks of the installed Python packages, and commands to install them."""

from __future__ import annotations

import os
import platform
import sys
import tomllib
from importlib.metadata import PackageNotFoundError, requires, version
from pathlib import Path

from packaging.requirements import Requirement

from testbed.engines.host.checks import Need
from testbed.paths import IMPORTED_FROM

PROJECT = "wan-testbed"


def python_need() -> Need:
    """Check all required packages except Mininet, which only some engines use."""
    required = [requirement for requirement in map(Requirement, _read_requirements()) if requirement.name != "mininet"]
    errors = [error for requirement in required if (error := _check_version(requirement))]
    status = ", ".join(errors) or f"Python {platform.python_version()}, torch {version('torch')}"
    return Need("Python and its packages", not errors, status, install() if errors else "")


def install(package: str = "") -> str:
    """Return the command that installs `package`, or all dependencies, for the running interpreter."""
    stamp = Path(sys.prefix) / "wan-testbed.key"
    if stamp.exists() and not package:  # removing the stamp forces a reinstall
        chdir = "" if Path.cwd() == IMPORTED_FROM else f"-C {from_here(IMPORTED_FROM)} "
        return f"rm {from_here(stamp)} && make {chdir}setup"
    if not package:  # use an editable install for a checkout
        checkout = (IMPORTED_FROM / "pyproject.toml").is_file()
        package = f"-e {from_here(IMPORTED_FROM)}" if checkout else PROJECT
    return f"{from_here(sys.executable)} -m pip install {package}"


def this_command() -> str:
    """Return the shell command that invokes this program."""
    program = Path(sys.argv[0])
    return f"{from_here(sys.executable)} -m testbed" if program.name == "__main__.py" else from_here(program)


def from_here(location: str | Path) -> str:
    """Return a path relative to the current directory if it is below it, else as an absolute path."""
    path, cwd = Path(os.path.abspath(location)), Path.cwd()
    return str(path.relative_to(cwd)) if path.is_relative_to(cwd) else str(path)


def _read_requirements() -> list[str]:
    try:
        return requires(PROJECT) or []
    except PackageNotFoundError:  # running from a checkout that is not installed
        with (IMPORTED_FROM / "pyproject.toml").open("rb") as file:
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
