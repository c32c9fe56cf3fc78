"""`testbed kernel`: build or locate the guest kernel of the virtual engine."""

from __future__ import annotations

import subprocess

import typer

from testbed.errors import UserError
from testbed.paths import PACKAGE, SETUP_COMMAND

kernel = typer.Typer(no_args_is_help=True, help="Build the guest kernel or print its path.")


@kernel.command("build")
def build_kernel() -> None:
    """Build the guest kernel if necessary.

    Installs missing system packages first. The build takes several minutes, and resumes if it was interrupted.
    """
    from testbed.engines.virtual.kernel.__main__ import main
    from testbed.engines.virtual.kernel.build import find_kernel

    groups = ["network"] if find_kernel() else ["network", "kernel"]
    if code := subprocess.run(["sh", str(PACKAGE / "setup" / "packages.sh"), *groups], check=False).returncode:
        raise typer.Exit(code)
    raise typer.Exit(main())


@kernel.command("path")
def print_kernel_path() -> None:
    """Print the path of the guest kernel."""
    from testbed.engines.virtual.kernel.build import find_kernel

    path = find_kernel()
    if path is None:
        raise UserError(f"the guest kernel is not built yet; build it with: {SETUP_COMMAND}")
    print(path)
