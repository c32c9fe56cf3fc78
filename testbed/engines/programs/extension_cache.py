"""The directory in which all hosts and runs share the operators that PyTorch compiles, such as DeepSpeed's."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from testbed.paths import get_cache_dir


def get_extension_dir() -> Path:
    """Return the default of `TORCH_EXTENSIONS_DIR`, which may not exist."""
    return get_cache_dir() / "torch_extensions"


@contextmanager
def use_extension_dir() -> Iterator[None]:
    """Mark the directory as in use. Its only user removes the locks of killed builds, for which PyTorch would wait."""
    with ExitStack() as stack:
        with suppress(OSError):  # most programs do not need it
            (directory := get_extension_dir()).mkdir(parents=True, exist_ok=True)
            stack.callback(os.close, fd := os.open(directory, os.O_RDONLY))
            with suppress(BlockingIOError):
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
                for lock in directory.glob("*/lock"):
                    lock.unlink()
            fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
        yield
