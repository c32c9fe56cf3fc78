"""The parts of a report or a paper that are already on disk, and the writing of the others on all cores."""

import logging
import multiprocessing
import signal
import sys
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from logging.handlers import BufferingHandler
from multiprocessing.pool import Pool
from pathlib import Path

from testbed.system.resources import count_cpus, estimate_free_memory, get_peak_memory
from testbed.usercode.open_monitor import get_content_stamp

type Writer = Callable[[], Iterable[Path]]
"""Function that writes one part, such as a figure in all its formats, and returns the paths."""
type Part = tuple[list[str], dict[str, str]]
"""The files of a part, and the stamps of those and of their captions. Names are relative to the outputs' directory."""
TIMEOUT = 120.0
"""Seconds to wait for another process to finish a part."""
_writers: Mapping[str, Writer] = {}
"""The parts that a forked process can be asked for."""


class Outputs:
    """The parts that were written to a directory from the present results. Each has a name."""

    def __init__(self, directory: Path, parts: Mapping[str, Part] | None = None) -> None:
        self.directory = directory
        self.parts = dict(parts or {})
        self.has_failed = False
        """Whether a part could not be written."""

    def write(self, name: str, writer: Writer) -> list[Path]:
        """Return the files of a part, which is written unless they are all as it left them."""
        if not self._is_current(name):
            try:
                self._add(name, list(writer()))
            except Exception:
                self.has_failed = True
                raise
        files, _ = self.parts[name]
        return [self.directory / file for file in files]

    def write_ahead(self, writers: Mapping[str, Writer]) -> None:
        """Write parts on all cores. Any that fails or warns is left to `write`, which then reports it."""
        missing = {name: writer for name, writer in writers.items() if not self._is_current(name)}
        num_processes = min(len(missing), count_cpus(), estimate_free_memory() // get_peak_memory())
        if num_processes < 2 or sys.platform != "linux":  # macOS's libraries do not survive a fork
            return
        with suppress(OSError, multiprocessing.TimeoutError), _start_pool(num_processes, missing) as pool:
            results = pool.imap_unordered(_try_to_write, missing)
            for _ in missing:
                name, paths = results.next(TIMEOUT)
                if paths is not None:
                    self._add(name, paths)

    def _is_current(self, name: str) -> bool:
        if name not in self.parts:
            return False
        _, stamps = self.parts[name]
        return all(get_content_stamp(str(self.directory / file)) == stamp for file, stamp in stamps.items())

    def _add(self, name: str, paths: list[Path]) -> None:
        captions = [path.with_suffix(".txt") for path in paths if path.suffix == ".pdf"]
        stamps = {self._name_file(path): get_content_stamp(str(path)) for path in (*paths, *captions)}
        self.parts[name] = list(map(self._name_file, paths)), stamps

    def _name_file(self, path: Path) -> str:
        return str(path.relative_to(self.directory))


def _start_pool(num_processes: int, writers: Mapping[str, Writer]) -> Pool:
    # The pool ends its processes with SIGTERM, and then waits for them. A new process would pass that signal to the
    # handler that it has inherited, so the signal stays pending until the process has restored the default action.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    try:
        return multiprocessing.get_context("fork").Pool(num_processes, _start_process, [writers])
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _start_process(writers: Mapping[str, Writer]) -> None:
    global _writers  # noqa: PLW0603 - a fork passes them on without pickling the results
    _writers = writers
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


def _try_to_write(name: str) -> tuple[str, list[Path] | None]:
    warnings = BufferingHandler(sys.maxsize)
    warnings.setLevel(logging.WARNING)
    logger = logging.getLogger("testbed")
    logger.handlers = [warnings]
    logger.propagate = False
    with suppress(Exception):
        paths = list(_writers[name]())
        if not warnings.buffer:
            return name, paths
    return name, None
