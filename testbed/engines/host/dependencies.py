"""The running Python and the packages that the project depends on. Every engine needs them."""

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
    """Return one need for all packages, as one command installs them; Mininet is a need of the engines that use it."""
    wanted = [requirement for requirement in map(Requirement, _wanted()) if requirement.name != "mininet"]
    faults = [fault for requirement in wanted if (fault := _fault(requirement))]
    status = ", ".join(faults) or f"Python {platform.python_version()}, torch {version('torch')}"
    return Need("Python and its packages", not faults, status, install() if faults else "")


def install(package: str = "") -> str:
    """Return the command that installs `package`, or all that the project needs, for the running Python."""
    stamp = Path(sys.prefix) / "wan-testbed.key"
    if stamp.exists() and not package:  # without this file, the set-up installs everything again
        elsewhere = "" if Path.cwd() == IMPORTED_FROM else f"-C {from_here(IMPORTED_FROM)} "
        return f"rm {from_here(stamp)} && make {elsewhere}setup"
    if not package:  # a checkout is installed in place, anything else by the project's name
        checkout = (IMPORTED_FROM / "pyproject.toml").is_file()
        package = f"-e {from_here(IMPORTED_FROM)}" if checkout else PROJECT
    return f"{from_here(sys.executable)} -m pip install {package}"


def this_command() -> str:
    """Return the running command as one would type it again."""
    program = Path(sys.argv[0])
    return f"{from_here(sys.executable)} -m testbed" if program.name == "__main__.py" else from_here(program)


def from_here(place: str | Path) -> str:
    """Return a path as one would type it in the current folder."""
    path, here = Path(os.path.abspath(place)), Path.cwd()
    return str(path.relative_to(here)) if path.is_relative_to(here) else str(path)


def _wanted() -> list[str]:
    try:
        return requires(PROJECT) or []
    except PackageNotFoundError:  # it runs from a checkout with only its dependencies installed
        with (IMPORTED_FROM / "pyproject.toml").open("rb") as file:
            return list(tomllib.load(file)["project"]["dependencies"])


def _fault(wanted: Requirement) -> str:
    if wanted.marker is not None and not wanted.marker.evaluate({"extra": ""}):
        return ""
    try:
        installed = version(wanted.name)
    except PackageNotFoundError:
        return f"{wanted.name} is not installed"
    if wanted.specifier.contains(installed, prereleases=True):
        return ""
    return f"{wanted.name} is {installed} and should be {wanted.specifier}"
