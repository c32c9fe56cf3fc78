"""The running Python in another root file system, because Debian's own is too old."""

import shutil
import sys
from pathlib import Path

PREFIX = Path(sys.base_prefix).resolve()
IS_SELF_CONTAINED = PREFIX not in (Path("/usr"), Path("/usr/local"))
"""Whether the interpreter has a directory of its own, as those of uv, conda and pyenv do."""


def copy_interpreter(root: Path) -> None:
    """Copy the interpreter to the same path under `root`, and link it as /usr/local/bin/python3."""
    shutil.copytree(PREFIX, root / PREFIX.relative_to("/"), symlinks=True)
    link = root / "usr/local/bin/python3"
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(PREFIX / "bin/python3")
