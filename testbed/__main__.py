"""Entry point of the `testbed` command and of `python -m testbed`."""

import os
import sys

from testbed.system.matplotlib_backend import drop_rejected_backend


def _is_command() -> bool:
    """Return whether the interpreter was started for the command, rather than for a program that calls it."""
    num_leading = len(sys.orig_argv) - len(sys.argv) + 1
    programs = [argument for argument in sys.orig_argv[1:num_leading] if not argument.startswith("-")]
    return list(map(os.path.basename, programs)) == ["testbed"]


def main() -> None:
    """Run the command with the hash seed of the runs, which may be forked from it."""
    if os.environ.get("PYTHONHASHSEED") != "0" and "run" in sys.argv and _is_command():
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], {**os.environ, "PYTHONHASHSEED": "0"})

    drop_rejected_backend()
    from testbed import cli  # after the restart, which would repeat the imports

    cli.main()


if __name__ == "__main__":
    main()
