"""Building and caching of the guest kernel.

The kernel is installed atomically as `<cache>/wan-testbed/kernel-<key>/linux`, with its provenance in `build.json`.
Nothing is written outside the cache directory.
"""

import fcntl
import json
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from testbed.engines.virtual.kernel.commands import CommandError, CommandRunner, CommandTimeoutError
from testbed.engines.virtual.kernel.configuration import find_missing_options
from testbed.engines.virtual.kernel.lookup import METADATA_FILE, find_kernel, get_kernel_path, read_metadata
from testbed.engines.virtual.kernel.recipe import (
    FRAGMENT,
    IOMEM_PATCH,
    PATCH,
    SERIES,
    TIMEOUT,
    KernelError,
    Recipe,
    compute_guest_digest,
    read_recipe,
    require_platform,
    require_tools,
)
from testbed.paths import SETUP_COMMAND, get_cache_dir
from testbed.system.atomic_write import write_atomically
from testbed.system.locks import acquire_lock
from testbed.system.resources import count_cpus
lazy from testbed.engines.virtual.kernel.sources import iter_sources
lazy from testbed.system.downloads.files import hash_file

# Arguments: stage, objects compiled, objects expected (the number varies slightly between releases).
type ProgressCallback = Callable[[str, int, int], None]

EXPECTED_OBJECTS = 700
IDLE_TIMEOUT = 1200.0
"""Maximum seconds without output. Linking, the slowest step, may take minutes on a busy machine."""
LOCK_TIMEOUT = 3600.0
"""Maximum seconds to wait for another build."""
SKIPPED = "skipped "
"""Prefix of the stages that report an unusable source."""
CONFIG_STAMP = ".wan-testbed-patched"
"""Stamp file of a patched and configured source tree, from which an interrupted build resumes."""
COMPILER_SCRIPT = Path(__file__).with_name("compile.sh")
FIRST_OBJECTS = ("net/core/stream.o", "net/ipv6/protocol.o", "fs/stack.o", "fs/proc/version.o")
"""One object for each header that `COMPILER_SCRIPT` precompiles."""

# Sources that User-Mode Linux never compiles. Their Kconfig files and Makefiles are still required.
EXCLUDED_SOURCES = [
    *(f"*/arch/[a-t]*/*.{suffix}" for suffix in ("[chS]", "dts", "dtsi")),  # all but um and x86
    *(f"*/drivers/{name}/*.[ch]" for name in ("gpu", "media", "net/ethernet", "net/wireless", "staging")),
    *("*/sound/*.[ch]", "*/Documentation/*/*", "*/tools/testing/*"),
]


class _UnusableSourceError(Exception):
    """The kernel cannot be built from a source, but another source may work."""


def ensure_kernel(progress: ProgressCallback = lambda stage, done, expected: None, source: Path | None = None) -> Path:
    """Return the path of the kernel, building it first if necessary (two to five minutes).

    Args:
        progress: Callback for progress updates.
        source: Source tarball or Debian package to try first. The result takes precedence over existing kernels.

    Raises:
        KernelError: If the kernel cannot be built.
    """
    require_platform()
    if source is None and (existing := find_kernel()):
        return existing
    require_tools()
    with lock_build(progress) as lock:
        if source is None and (existing := find_kernel()):  # another process has built it
            return existing
        return build_kernel(lock, progress, source)


def build_kernel(lock: int, progress: ProgressCallback, file: Path | None = None, rebuild: bool = False) -> Path:
    """Build the kernel from the first source that works.

    Args:
        lock: The descriptor from `lock_build`.
        progress: Callback for progress updates.
        file: Source tarball or Debian package to try first.
        rebuild: Whether to replace a cached kernel that was built from the same source with the same compiler.

    Raises:
        KernelError: If no source works.
    """
    failures: list[str] = []
    tried: set[str] = set()

    def skip(label: str, reason: str) -> None:
        failures.append(f"  {label}: {reason}")
        progress(f"{SKIPPED}{label}: {reason.splitlines()[0]}", 0, EXPECTED_OBJECTS)

    for label, source in iter_sources(file, lambda stage: progress(stage, 0, EXPECTED_OBJECTS), skip):
        if source.version in tried:  # the installed package is often the mirror's latest
            continue
        tried.add(source.version)
        recipe = read_recipe(source)
        target = get_kernel_path(recipe)
        try:
            if rebuild or not (target.is_file() and read_metadata(target)):
                _build(recipe, target, lock, progress)
        except _UnusableSourceError as error:
            skip(label, str(error))
            continue
        selection = {"selected": label == str(file), "installed_at": time.time()}
        write_atomically(target.with_name(METADATA_FILE), json.dumps(read_metadata(target) | selection, indent=2))
        return target
    hint = f"Download a Linux {SERIES} tarball and run `{SETUP_COMMAND} --source FILE`, or install the x86-64 wheel"
    raise KernelError("\n".join([f"no Linux {SERIES} source could be built:", *failures, hint]))


@contextmanager
def lock_build(progress: ProgressCallback) -> Iterator[int]:
    """Acquire the build lock and yield its descriptor.

    Build commands inherit the descriptor, so a killed build holds the lock until its last compiler has exited.
    """
    path = get_cache_dir() / "kernel.lock"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        lock = path.open("a")
    except OSError as error:
        cause = f"the cache directory {path.parent} is not writable ({error.strerror})"
        raise KernelError(cause, "set XDG_CACHE_HOME to another directory") from None
    with lock:
        deadline = time.monotonic() + LOCK_TIMEOUT
        while not _try_lock(lock):
            if time.monotonic() > deadline:
                raise KernelError(f"another kernel build has held {path} for {LOCK_TIMEOUT:g} s", "stop it and retry")
            progress("waiting for another build", 0, EXPECTED_OBJECTS)
            time.sleep(0.2)
        yield lock.fileno()


def _try_lock(file: IO[str]) -> bool:
    with suppress(BlockingIOError):
        acquire_lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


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
        _install(recipe, tree, install_dir, time.monotonic() - start)
    except CommandTimeoutError as error:
        raise KernelError(f"the kernel build hung: {error}", f"run again to resume it (log: {log})") from None
    except _UnusableSourceError:
        shutil.rmtree(tree, ignore_errors=True)
        raise
    except CommandError as error:
        shutil.rmtree(tree, ignore_errors=True)
        raise _UnusableSourceError(_format_failure(error, log)) from None
    except OSError as error:
        shutil.rmtree(tree, ignore_errors=True)
        raise KernelError(f"the kernel could not be built: {error}") from error
    progress("cleaning up", EXPECTED_OBJECTS, EXPECTED_OBJECTS)
    shutil.rmtree(tree, ignore_errors=True)
    log.unlink(missing_ok=True)


def _configure(recipe: Recipe, runner: CommandRunner, progress: ProgressCallback) -> None:
    """Unpack, patch and configure the source tree."""
    progress(f"unpacking {recipe.source.tarball.name}", 0, EXPECTED_OBJECTS)
    excluded = [f"--exclude={pattern}" for pattern in EXCLUDED_SOURCES]
    runner.run("tar", "-xf", str(recipe.source.tarball), "--strip-components=1", "--no-same-owner", *excluded)
    if not (release := _read_release(runner.cwd)).startswith(f"{SERIES}."):
        raise _UnusableSourceError(f"expected Linux {SERIES}, found {f'Linux {release}' if release else 'no kernel'}")
    _apply_patch(runner, PATCH)
    _apply_patch(runner, IOMEM_PATCH)
    progress("configuring", 0, EXPECTED_OBJECTS)
    runner.run("make", "ARCH=um", f"KCONFIG_ALLCONFIG={FRAGMENT}", "allnoconfig")
    if missing := find_missing_options(recipe.fragment, (runner.cwd / ".config").read_text()):
        raise _UnusableSourceError(f"Linux {release} did not accept {', '.join(missing)} from {FRAGMENT}")
    (runner.cwd / CONFIG_STAMP).touch()


def _apply_patch(runner: CommandRunner, patch: Path) -> None:
    try:  # with fuzz, a hunk could apply in the wrong place
        runner.run("patch", "-p1", "--batch", "--forward", "--fuzz=0", "-i", str(patch))
    except CommandError as error:
        rejected = ", ".join(sorted(file.stem for file in runner.cwd.rglob("*.rej")))
        release = _read_release(runner.cwd)
        raise _UnusableSourceError(f"{patch.name} does not apply to Linux {release} ({rejected or error})") from None


def _read_release(tree: Path) -> str:
    """Return the release of a source tree, such as "6.1.176", or an empty string if it is not a kernel tree."""
    makefile = (tree / "Makefile").read_text(errors="replace") if (tree / "Makefile").is_file() else ""
    return ".".join(re.findall(r"^(?:VERSION|PATCHLEVEL|SUBLEVEL) = (\d+)$", makefile, re.MULTILINE))


def _compile(runner: CommandRunner, progress: ProgressCallback) -> None:
    """Compile and strip the `linux` executable, reusing existing objects."""
    shutil.copyfile(COMPILER_SCRIPT, runner.cwd / COMPILER_SCRIPT.name)  # its own path may contain spaces
    compiler = f"CC=sh {COMPILER_SCRIPT.name}"
    try:
        _make(runner, progress, compiler, "PRECOMPILE=1", *FIRST_OBJECTS)
        _make(runner, progress, compiler, "linux")
    except CommandTimeoutError:
        raise
    except CommandError:  # with another version of GCC, less optimisation may leave a reference undefined
        _make(runner, progress, "linux")
    runner.run("strip", "linux")


def _make(runner: CommandRunner, progress: ProgressCallback, *arguments: str) -> None:
    num_compiled = sum(1 for _ in runner.cwd.rglob("*.o.cmd"))
    # Disabling warnings saves about 6% of the build time.
    for line in runner.stream("make", "ARCH=um", "KCFLAGS=-w", f"-j{count_cpus()}", *arguments):
        num_compiled += line.startswith(("  CC  ", "  AS  "))
        progress("compiling", min(num_compiled, EXPECTED_OBJECTS), EXPECTED_OBJECTS)


def _install(recipe: Recipe, tree: Path, install_dir: Path, seconds: float) -> None:
    """Install the executable and its metadata with one atomic rename."""
    staging = tree / "staging"
    staging.mkdir(exist_ok=True)  # may remain from an interrupted build
    (tree / "linux").rename(staging / "linux")
    metadata = {
        "key": recipe.compute_key(),
        "guest": compute_guest_digest(),
        "source": recipe.source.package,
        "version": _read_release(tree),
        "tarball": str(recipe.source.tarball),
        "tarball_sha256": recipe.source.version,
        "tools": recipe.tools.splitlines(),
        "libc": query_libc_version(),
        "sha256": hash_file(staging / "linux"),
        "seconds": round(seconds, 1),
        "installed_at": time.time(),
    }
    (staging / METADATA_FILE).write_text(json.dumps(metadata, indent=2) + "\n")
    shutil.rmtree(install_dir, ignore_errors=True)  # the directory remains if only the kernel was deleted
    staging.rename(install_dir)


def query_libc_version() -> str:
    """Return the version of the Debian source package of the static C library, or an empty string if unknown."""
    if shutil.which("dpkg-query") is None:
        return ""
    command = ["dpkg-query", "-W", "-f", "${source:Version}", "libc6-dev:amd64"]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False).stdout


def _format_failure(error: CommandError, log: Path) -> str:
    """Format a build failure with its last output lines and the log path."""
    tail = "\n".join(f"    | {line}" for line in error.last_lines[-10:])
    return f"{error}\n{tail}\n    Full log: {log} (the build needs 900 MB there; XDG_CACHE_HOME moves it)"
