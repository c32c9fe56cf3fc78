"""Advisory file locks."""

import fcntl
from pathlib import Path
from typing import IO


def lock_file(path: Path, *, blocking: bool = True) -> IO[bytes]:
    """Open or create a file and lock it exclusively, until it is closed or the process exits.

    Raises:
        BlockingIOError: If the file is already locked and `blocking` is false.
    """
    file = path.open("ab")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | (0 if blocking else fcntl.LOCK_NB))
    except BaseException:
        file.close()
        raise
    return file
