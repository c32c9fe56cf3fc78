"""Building and caching of the guest kernel.

The kernel is installed atomically as `<cache>/wan-testbed/kernel-<key>/linux`, with its provenance in `build.json`.
Nothing is written outside the cache directory.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import platform
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeAlias

from testbed.engines.virtual.kernel.commands import CommandError, CommandRunner, CommandTimeoutError
from testbed.engines.virtual.kernel.configuration import find_missing_options
from testbed.engines.virtual.kernel.recipe import FRAGMENT, PATCH, KernelError, Recipe, read_recipe
from testbed.paths import SETUP_COMMAND, get_cache_dir

# Arguments: stage, objects compiled, objects expected (counted for Linux 6.1; other versions differ slightly).
ProgressCallback: TypeAlias = Callable[[str, int, int], None]

EXPECTED_OBJECTS = 670
IDLE_TIMEOUT = 1200.0
"""Maximum seconds without output. Linking, the slowest step, may take minutes on a busy machine."""
CONFIG_STAMP = ".wan-testbed-configured"
"""Stamp file of a configured source tree, from which an interrupted build resumes."""

# Sources that User-Mode Linux never compiles. Their Kconfig files and Makefiles are still required.
EXCLUDED_SOURCES = [
    *(f"*/arch/[a-t]*/*.{suffix}" for suffix in ("[chS]", "dts", "dtsi")),  # all but um and x86
    *(f"*/drivers/{name}/*.[ch]" for name in ("gpu", "media", "net/ethernet", "net/wireless", "staging")),
    *("*/sound/*.[ch]", "*/Documentation/*/*", "*/tools/testing/*"),
]


def find_kernel() -> Path | None:
    """Return the kernel set by TESTBED_KERNEL, else the cached build for this machine, else None."""
    override = os.environ.get("TESTBED_KERNEL")
    if override:
        if not os.access(override, os.X_OK) or not Path(override).is_file():
            raise KernelError(f"TESTBED_KERNEL: {override} is not an executable file", "correct or unset it")
        return Path(override).resolve()
    try:
        cached = get_kernel_path(read_recipe())
    except KernelError:
        return None
    return cached if cached.is_file() else None


def get_kernel_path(recipe: Recipe) -> Path:
    """Return the cache path of the kernel for a recipe."""
    return get_cache_dir() / f"kernel-{recipe.compute_key()}" / "linux"


def ensure_kernel(progress: ProgressCallback = lambda stage, done, expected: None) -> Path:
    """Return the path of the kernel, building it first if necessary (two to five minutes).

    Raises:
        KernelError: If the kernel cannot be built.
    """
    existing = find_kernel()
    if existing is not None:
        return existing
    if platform.machine() != "x86_64":
        raise KernelError(f"the guest kernel requires x86-64, found {platform.machine()}")
    recipe = read_recipe()
    target = get_kernel_path(recipe)
    target.parent.parent.mkdir(parents=True, exist_ok=True)
    with _lock_build(target.parent.with_suffix(".lock"), progress) as lock:
        if not target.is_file():
            _build(recipe, target, lock, progress)
    return target


@contextmanager
def _lock_build(path: Path, progress: ProgressCallback) -> Iterator[int]:
    """Acquire the build lock and yield its descriptor.

    Build commands inherit the descriptor, so a killed build holds the lock until its last compiler has exited.
    """
    with path.open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            progress("waiting for another build", 0, EXPECTED_OBJECTS)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield lock.fileno()


def _build(recipe: Recipe, target: Path, lock: int, progress: ProgressCallback) -> None:
    """Build the kernel in a sibling of the target directory, then install it.

    The build tree is kept after an interruption or a hang, and deleted after a failure.
    """
    start = time.monotonic()
    install_dir = target.parent
    tree = install_dir.with_suffix(".build")
    log = install_dir.with_suffix(".log")
    runner = CommandRunner(tree, log, IDLE_TIMEOUT, lock)
    try:
        if not (tree / CONFIG_STAMP).exists():
            shutil.rmtree(tree, ignore_errors=True)
            tree.mkdir()
            _configure(recipe, runner, progress)
        _compile(runner, progress)
        _install(recipe, tree / "linux", install_dir, time.monotonic() - start)
    except CommandTimeoutError as error:
        raise KernelError(f"the kernel build hung: {error}", f"run again to resume it (log: {log})") from None
    except KernelError:  # the configuration was rejected
        shutil.rmtree(tree, ignore_errors=True)
        raise
    except CommandError as error:
        shutil.rmtree(tree, ignore_errors=True)
        raise KernelError(_format_failure(error, log)) from None
    except OSError as error:
        shutil.rmtree(tree, ignore_errors=True)
        raise KernelError(f"the kernel could not be built: {error}") from error
    progress("cleaning up", EXPECTED_OBJECTS, EXPECTED_OBJECTS)
    shutil.rmtree(tree, ignore_errors=True)
    log.unlink(missing_ok=True)


def _configure(recipe: Recipe, runner: CommandRunner, progress: ProgressCallback) -> None:
    """Unpack, patch and configure the source tree."""
    progress("unpacking", 0, EXPECTED_OBJECTS)
    excluded = [f"--exclude={pattern}" for pattern in EXCLUDED_SOURCES]
    runner.run("tar", "-xf", str(recipe.source.tarball), "--strip-components=1", *excluded)
    runner.run("patch", "-p1", "--batch", "--forward", "-i", str(PATCH))
    progress("configuring", 0, EXPECTED_OBJECTS)
    runner.run("make", "ARCH=um", f"KCONFIG_ALLCONFIG={FRAGMENT}", "allnoconfig")
    missing = find_missing_options(recipe.fragment, (runner.cwd / ".config").read_text())
    if missing:
        raise KernelError(
            f"{recipe.source.package} {recipe.source.version} did not accept {', '.join(missing)}",
            f"remove these options from {FRAGMENT}, or add their dependencies",
        )
    (runner.cwd / CONFIG_STAMP).touch()


def _compile(runner: CommandRunner, progress: ProgressCallback) -> None:
    """Compile and strip the `linux` executable, reusing existing objects."""
    num_compiled = sum(1 for _ in runner.cwd.rglob("*.o.cmd"))
    # Disabling warnings saves about 6% of the build time.
    for line in runner.stream("make", "ARCH=um", "KCFLAGS=-w", f"-j{len(os.sched_getaffinity(0))}", "linux"):
        num_compiled += line.startswith(("  CC  ", "  AS  "))
        progress("compiling", min(num_compiled, EXPECTED_OBJECTS), EXPECTED_OBJECTS)
    runner.run("strip", "linux")


def _install(recipe: Recipe, executable: Path, install_dir: Path, seconds: float) -> None:
    """Install the executable and its metadata with one atomic rename."""
    staging = executable.parent / "staging"
    staging.mkdir(exist_ok=True)  # may remain from an interrupted build
    executable.rename(staging / "linux")
    metadata = {
        "key": recipe.compute_key(),
        "source": recipe.source.package,
        "version": recipe.source.version,
        "tools": recipe.tools.splitlines(),
        "sha256": hashlib.sha256((staging / "linux").read_bytes()).hexdigest(),
        "seconds": round(seconds, 1),
    }
    (staging / "build.json").write_text(json.dumps(metadata, indent=2) + "\n")
    shutil.rmtree(install_dir, ignore_errors=True)  # the directory remains if only the kernel was deleted
    staging.rename(install_dir)


def _format_failure(error: CommandError, log: Path) -> str:
    """Format a build failure with its last output lines, the log path and possible fixes."""
    tail = "\n".join(f"    | {line}" for line in error.last_lines)
    return (
        f"building the kernel failed: {error}\n{tail}\n"
        f"Full log: {log}\n"
        f"If a program or a header is missing, `{SETUP_COMMAND}` installs the packages the build needs; "
        "if the disk is full, it needs 700 MB in the cache directory (XDG_CACHE_HOME moves it). "
        "Set TESTBED_KERNEL to use a prebuilt kernel."
    )
