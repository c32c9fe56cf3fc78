"""`testbed kernel`: the guests' kernel, which the virtual engine runs."""

from __future__ import annotations

import subprocess

import typer

from testbed.errors import UserError
from testbed.paths import PACKAGE, SETUP

kernel = typer.Typer(no_args_is_help=True, help="Build the kernel that guests run, or print where it is.")


@kernel.command("build")
def build_kernel() -> None:
    """Build the guests' kernel, if that is not done yet.

    This takes some minutes, once. It first installs missing packages of the distribution. If it is interrupted, the
    next build goes on from there.
    """
    from testbed.engines.virtual.kernel.__main__ import main
    from testbed.engines.virtual.kernel.build import find_kernel

    purposes = ["network"] if find_kernel() else ["network", "kernel"]
    if code := subprocess.run(["sh", str(PACKAGE / "setup" / "packages.sh"), *purposes], check=False).returncode:
        raise typer.Exit(code)
    raise typer.Exit(main())


@kernel.command("path")
def kernel_path() -> None:
    """Print where the kernel is."""
    from testbed.engines.virtual.kernel.build import find_kernel

    path = find_kernel()
    if path is None:
        raise UserError(f"the guest kernel is not built yet; build it with: {SETUP}")
    print(path)
