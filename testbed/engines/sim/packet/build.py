"""Compile the packet model to `core.wasm`, which is committed so that installation needs no compiler.

Run `python -m testbed.engines.sim.packet.build` after changing a file in `core/`. It requires `pip install ziglang`.
"""

from __future__ import annotations

import hashlib
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

SOURCE_DIR = Path(__file__).with_name("core")
MODULE_FILE = Path(__file__).with_name("core.wasm")
FLAGS = (
    "-target", "wasm32-freestanding", "-mcpu=mvp+nontrapping_fptoint+sign_ext", "-std=gnu11", "-O2", "-flto", "-g0",
    "-s", "-ffp-contract=off", "-Wall", "-Werror", "-Wl,--no-entry", "-Wl,-z,stack-size=65536",
)  # fmt: skip
TIMEOUT = 600.0
"""Time limit of the compiler in seconds."""


def make_source_stamp() -> bytes:
    """Return a custom WebAssembly section with a digest of the sources and flags. It ends an up-to-date module."""
    sources = b"".join(file.read_bytes() for file in sorted(SOURCE_DIR.glob("*.[ch]")))
    name, digest = b"sources", hashlib.sha256(" ".join(FLAGS).encode() + sources).digest()
    return bytes([0, 1 + len(name) + len(digest), len(name)]) + name + digest


def main() -> None:
    """Rebuild the module."""
    with TemporaryDirectory() as scratch:
        output = Path(scratch, MODULE_FILE.name)
        command = [sys.executable, "-m", "ziglang", "cc", *FLAGS, *sorted(SOURCE_DIR.glob("*.c")), "-o", output]
        if subprocess.run(list(map(str, command)), check=False, timeout=TIMEOUT).returncode:
            sys.exit("compilation failed; if the compiler is missing, run: pip install ziglang")
        MODULE_FILE.write_bytes(output.read_bytes() + make_source_stamp())


if __name__ == "__main__":
    main()
