"""Command that builds the guest kernel if necessary: `python -m testbed.engines.virtual.kernel`.

`--ready` only reports through the exit code whether the kernel exists. `--lines` prints plain progress lines even on a
terminal. Both need only the standard library, because set-up runs them while packages are still being installed.
"""

import argparse
import os
import signal
import sys
import time
from pathlib import Path
from types import FrameType

from testbed.engines.virtual.kernel.build import ensure_kernel
from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.engines.virtual.kernel.progress import STEP, StateProgress, build_with_progress
from testbed.engines.virtual.kernel.recipe import KernelError, require_platform


def main(*options: str) -> int:
    """Return 0 if the kernel is ready, 1 if it is not, 2 for invalid options and 130 if interrupted."""
    parser = argparse.ArgumentParser(description="Build the guest kernel if necessary.")
    parser.add_argument("--ready", action="store_true", help="only check whether the kernel exists")
    parser.add_argument("--lines", action="store_true", help="print plain progress lines")
    parser.add_argument("--state-file", type=Path, metavar="FILE", help="write the progress to this file instead")
    parser.add_argument("--source", type=Path, metavar="FILE", help="Linux 6.1 tarball or Debian package to try first")
    args = parser.parse_args(options)
    if args.source and not args.source.is_file():
        print(f"--source: {args.source} is not a file; pass a Linux 6.1 tarball or Debian package", file=sys.stderr)
        return 2
    start = time.monotonic()
    progress = StateProgress(args.state_file) if args.state_file else None
    try:
        require_platform()
        existing = find_kernel()
        if args.ready:
            return int(existing is None)
        if existing and not args.source:
            path = existing
        elif progress:
            path = ensure_kernel(progress, args.source)
        else:
            path = build_with_progress(args.lines, args.source)
    except KernelError as error:
        print(f"{STEP:<12} failed: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(f"{STEP:<12} interrupted; run again to resume the build", file=sys.stderr)
        return 130
    finally:
        if progress:
            progress.write("finished")
    state = "up to date" if path == existing else "built"
    print(f"{STEP:<12} {state:<12} {time.monotonic() - start:8.1f} s  {path}")
    if args.source and os.environ.get("TESTBED_KERNEL"):
        print(f"{STEP:<12} warning: TESTBED_KERNEL overrides this kernel; unset it", file=sys.stderr)
    return 0


def interrupt_on_signals() -> None:
    """Raise KeyboardInterrupt on the first SIGINT or SIGTERM, even in a background job, which inherits SIG_IGN.

    Later signals are ignored so that they cannot interrupt the clean-up: after Ctrl-C, set-up also sends SIGTERM.
    """
    interrupted = False

    def interrupt(signum: int, frame: FrameType | None) -> None:
        nonlocal interrupted
        if not interrupted:
            interrupted = True
            raise KeyboardInterrupt

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, interrupt)


if __name__ == "__main__":
    interrupt_on_signals()
    sys.exit(main(*sys.argv[1:]))
