"""Calls of a workload's loader, model, loss and metrics outside a run.

They are made in a child process, so that they cannot disturb the caller. They are not confined, because a loader owns
its files. The exception is a module whose mere import would change an existing file, such as a training script without
a main guard. A confined trial import finds those.
"""

import io
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from typing import Any

from testbed.errors import UserError
from testbed.system.breakpoints import skip_breakpoints
from testbed.usercode.confinement.context import PROCESS, announce_user_code, get_known_refusal, note_unconfined
from testbed.usercode.confinement.execution import CALL_TIMEOUT, call_confined, call_outside, call_unconfined
from testbed.usercode.confinement.messages import pack_outcome, unpack_outcome
from testbed.usercode.confinement.ownership import list_nearby_paths
from testbed.usercode.errors import UserCodeError
from testbed.usercode.file_references import get_file_stamp
from testbed.usercode.loader import load_function, observe
from testbed.usercode.manifest import Manifest
from testbed.usercode.observation import ignore_data_files
from testbed.usercode.reference import Reference
from testbed.usercode.workload_process import STATE, call_in_child

_GUARDS_IMPORTS = ContextVar("guards_imports", default=True)
_trial_results: dict[tuple[str, ...], bool] = {}
"""Whether an import changed an existing file, by module and the digests of its sources."""


@contextmanager
def allow_import_changes() -> Iterator[None]:
    """Confine no workload in the block. This is for commands that run it anyway."""
    token = _GUARDS_IMPORTS.set(False)
    try:
        yield
    finally:
        _GUARDS_IMPORTS.reset(token)


def guards_imports() -> bool:
    """Return whether the caller is outside `allow_import_changes`."""
    return _GUARDS_IMPORTS.get()


def call_workload_code[**P, T](names: Sequence[str], function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call one of the testbed's functions, which executes the references in `names`. Built-in names are ignored."""
    call = partial(function, *args, **kwargs)
    if any(map(is_code, names)):
        return call_outside(_delegate, names, call, CALL_TIMEOUT)
    return call_outside(call_unconfined, call)


def call_model_code[T](names: Sequence[str], call: Callable[[], T], timeout: float) -> T:
    """Like `call_workload_code`, for a function that imports PyTorch, which would make later forks expensive."""
    if "torch" in sys.modules and not any(map(is_code, names)):
        return call()
    return call_with_timeout(names, call, timeout)


def call_with_timeout[T](names: Sequence[str], call: Callable[[], T], timeout: float) -> T:
    """Like `call_workload_code`, but in the child even if all names are built in."""
    return call_outside(_delegate, names, call, timeout)


def is_code(name: str) -> bool:
    """Return whether a name refers to Python code, rather than to a built-in, a table or a text file."""
    reference = Reference.parse(name)
    return bool(reference.module) or reference.source.endswith(".py")


def _delegate[T](names: Sequence[str], call: Callable[[], T], timeout: float) -> T:
    if STATE.ask_parent is not None:  # this is the child
        return _confine_if_needed(names, call)
    served = partial(_serve, names, call, guards_imports(), PROCESS.unconfined_files)
    description = " or ".join(filter(is_code, names)) or "the model"
    outcome, files, refusal = call_in_child(description, served, timeout)
    PROCESS.refusal = PROCESS.refusal or refusal
    for file in files or ():
        note_unconfined(file)
    result: T = unpack_outcome(outcome)
    return result


def _serve(
    names: Sequence[str], call: Callable[[], object], is_guarded: bool, unconfined_files: set[Path] | None
) -> tuple[bytes, set[Path] | None, str]:
    """Return the outcome of a call, the files that should have been confined, and why they were not."""
    _GUARDS_IMPORTS.set(is_guarded)
    PROCESS.unconfined_files = unconfined_files
    outcome = pack_outcome(partial(_confine_if_needed, names, call))
    return outcome, unconfined_files, PROCESS.refusal


def _confine_if_needed[T](names: Iterable[str], call: Callable[[], T]) -> T:
    if needs_confinement(names):
        return call_confined(call)
    return call()


def needs_confinement(names: Iterable[str]) -> bool:
    """Return whether the import of some references would change a file that the current command must leave alone."""
    return guards_imports() and any(map(_import_changes_files, names))


def _import_changes_files(name: str) -> bool:
    file = Reference.parse(name).find_file()
    if file is None or file.suffix != ".py":
        return False
    sources = Manifest.from_references({"code": name}).sources
    key = (str(file), *(source.digest for source in sources))
    if key not in _trial_results:
        _trial_results[key] = _try_import(name, file)
        if get_known_refusal() and PROCESS.unconfined_files is not None:
            _watch_import(name, file)
    return _trial_results[key]


def _try_import(name: str, file: Path) -> bool:
    """Return whether an import changes an existing file, without letting it."""
    try:
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            return call_confined(_import_in_confinement, name, file)
    except UserError:  # it ended Python, which a confined call reports
        return True


def _import_in_confinement(name: str, file: Path) -> bool:
    if PROCESS.ask_parent is None:  # confinement is unavailable, so the import would not be a trial
        return False
    announce_user_code(file)
    sys.stdin = io.StringIO()  # output is discarded, so input() must not block
    _map_arrays_read_only()
    try:
        _import(name)
    except UserCodeError as error:
        if "read-only" in str(error.__cause__).lower():  # a write to a mapped array, or to a file without an overlay
            return True
    return bool(PROCESS.ask_parent("has_changed_existing_files"))


def _import(name: str) -> None:
    with observe(), ignore_data_files(), skip_breakpoints():
        load_function(name)


def _map_arrays_read_only() -> None:
    """Replace the default mode of `numpy.memmap`, "r+", for which an overlay would copy the whole file."""
    import numpy as np

    create = np.memmap.__new__

    def map_array(cls: Any, filename: Any, dtype: Any = np.uint8, mode: Any = "r+", *args: Any, **options: Any) -> Any:
        if mode in ("r+", "readwrite"):
            mode = "r"
        return create(cls, filename, dtype, mode, *args, **options)

    np.memmap.__new__ = map_array  # type: ignore[method-assign]


def _watch_import(name: str, file: Path) -> None:
    """Import a module that cannot be confined, and note whether it changed a file near it."""
    paths = [path for path in list_nearby_paths([file, Path.cwd()]) if path.is_file() and path.suffix != ".pyc"]
    stamps = list(map(get_file_stamp, paths))
    # The call that follows reports any error.
    with suppress(UserCodeError), redirect_stdout(io.StringIO()):
        _import(name)
    if stamps != list(map(get_file_stamp, paths)):
        note_unconfined(file)
