"""`testbed kernel`: build or locate the guest kernel of the virtual engine."""

import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from testbed.errors import UserError
from testbed.paths import PACKAGE, SETUP_COMMAND
lazy from testbed.engines.virtual.kernel.__main__ import main
lazy from testbed.engines.virtual.kernel.lookup import find_kernel
lazy from testbed.engines.virtual.kernel.recipe import require_platform

kernel = typer.Typer(no_args_is_help=True, help="Build the guest kernel or print its path.")


@kernel.command("build")
def build_kernel(
    source: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Linux 6.1 tarball or Debian source package to try first.")
    ] = None,
) -> None:
    """Build the guest kernel if necessary.

    Installs missing system packages first, if apt and root are available. The build takes several minutes, and resumes
    if it was interrupted.
    """
    if source is not None and not source.is_file():
        raise UserError(f"--source: {source} is not a file; pass a Linux 6.1 tarball or Debian package")
    require_platform()
    groups = ["network"] if source is None and find_kernel() else ["network", "kernel"]
    with suppress(FileNotFoundError):  # no shell; the build names any missing tool
        subprocess.run(["sh", str(PACKAGE / "setup" / "packages.sh"), "--optional", *groups], check=False)
    raise typer.Exit(main(f"--source={source}") if source else main())


@kernel.command("path")
def print_kernel_path() -> None:
    """Print the path of the guest kernel."""
    path = find_kernel()
    if path is None:
        raise UserError(f"the guest kernel is not built yet; build it with: {SETUP_COMMAND}")
    print(path)
