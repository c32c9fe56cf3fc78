"""Compile the packet model to `core.wasm`, which is committed so that installation needs no compiler.

Run `python -m testbed.engines.sim.packet.build` after changing a file in `core/`. The compiler is part of the `test`
extra, and its version is fixed so that anyone can reproduce the module byte for byte.
"""

import subprocess
import sys
from importlib import metadata
from pathlib import Path
from tempfile import TemporaryDirectory

SOURCE_DIR = Path(__file__).with_name("core")
MODULE_FILE = Path(__file__).with_name("core.wasm")
COMPILER_VERSION = "0.17.1"
"""Version of the `ziglang` package, as in `pyproject.toml`."""
FLAGS = (
    "-target", "wasm32-freestanding", "-mcpu=mvp+nontrapping_fptoint+sign_ext", "-std=gnu11", "-O2", "-flto", "-g0",
    "-s", "-ffp-contract=off", "-Wall", "-Werror", "-Wl,--no-entry", "-Wl,-z,stack-size=65536",
)  # fmt: skip
TIMEOUT = 600.0
"""Time limit of the compiler in seconds."""


class BuildError(Exception):
    """The module cannot be compiled."""


def compile_module() -> bytes:
    """Return the module that the sources compile to.

    Raises:
        BuildError: If the compiler is missing, has another version or fails.
    """
    try:
        version = metadata.version("ziglang")
    except metadata.PackageNotFoundError:
        version = "none"
    if version != COMPILER_VERSION:
        fix = f"run: pip install ziglang=={COMPILER_VERSION}"
        raise BuildError(f"the packet model requires ziglang {COMPILER_VERSION}, found {version}; {fix}")
    with TemporaryDirectory() as scratch:
        output = Path(scratch, MODULE_FILE.name)
        command = [sys.executable, "-m", "ziglang", "cc", *FLAGS, *sorted(SOURCE_DIR.glob("*.c")), "-o", output]
        if subprocess.run(list(map(str, command)), check=False, timeout=TIMEOUT).returncode:
            raise BuildError("compilation of the packet model failed")
        return output.read_bytes()


def main() -> None:
    """Rebuild the module."""
    try:
        MODULE_FILE.write_bytes(compile_module())
    except BuildError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
