"""The environment variables that user code reads: observing them, logging them for a run, and their digests.

Guests import this module.
"""

import json
import os
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import filterfalse
from pathlib import Path
from types import FrameType

from testbed.paths import ALGORITHMS
from testbed.usercode.credentials import hash_value, is_credential, is_secret_setting, mask_passwords
from testbed.usercode.observation import note_variable
from testbed.usercode.search import is_library_path

KEY_PREFIX = "variable:"
"""Start of a variable's provenance key."""
ALL = "*"
"""The name under which a pass over all variables is noted. After other text, it stands for any ending."""
UNSET = "unset"
_LOG_PREFIX = ".variables."
_OVERRIDDEN = re.compile(
    r"(OMP|MKL|OPENBLAS|VECLIB|ONEDNN|ATEN|NPY|CUBLAS|(JE_ARROW_)?MALLOC)_\w+|PYTHON[A-Z]+|CUDA_VISIBLE_DEVICES|_"
    r"|TESTBED_(GLOBAL_|ENTRY_|PACKAGES|PRELOAD|RECORDS_)\w*"
)
"""The variables that the testbed sets for its own processes."""
_MACHINE = re.compile(
    # The account, the session and the installed software
    r"HOME|USER|LOGNAME|HOSTNAME|SHELL|SHLVL|(OLD)?PWD|TMP(DIR)?|TERM|DISPLAY|TMUX(_PANE)?|LANG|LC_(ALL|CTYPE)|TZ"
    r"|(SSH|SUDO|XDG|DBUS)_\w+|(?i:(https?|no)_proxy)|PATH|LD_LIBRARY_PATH|VIRTUAL_ENV|CONDA_\w+|CUDA_(HOME|PATH)"
    r"|TESTBED_(CLUSTER|CONFINE|KERNEL|LOCK_TIMEOUT|PROGRESS|TLS|TOKEN|VENV|\w+_MIRROR)"
    # The job, under Slurm, PBS, LSF, Grid Engine, HTCondor, Kubernetes, Dask or MPI
    r"|(SLURMD?|SBATCH|SRUN|SALLOC|PBS|LSF|SGE|_CONDOR|KUBERNETES|DASK|OMPI|PMIX?)_\w+|LSB_(D?JOB\w+|\w*HOSTS|QUEUE)"
    r"|JOB_ID|NSLOTS|MASTER_(ADDR|PORT)|[A-Z]+_VISIBLE_DEVICES|GPU_DEVICE_ORDINAL"
)
_ARRAY_INDEX = re.compile(r"SLURM_ARRAY_TASK_\w+|PBS_ARRAY(ID|_INDEX)|LSB_JOBINDEX\w*|SGE_TASK_\w+")
"""A job's place in an array, whose purpose is to choose a setting."""
_NAME_START = re.compile(r"[A-Z][A-Z0-9_]{2,}")
_SHORT_NAME = re.compile(r"[A-Z][A-Z0-9]?")
"""A name such as LR, with which too many others would start."""

_reads: set[tuple[str, str, bool]] = set()
"""The source file and the name of each read, and whether a dataset's function made it."""
_logs: set[Path] = set()
_listed: dict[str, str] = {}
"""The names from the last pass over all variables, as the very objects that it yielded."""


class _WatchedEnviron(type(os.environ)):  # type: ignore[misc]
    """The class of `os.environ`, for which Python has no audit event."""

    def __getitem__(self, name: str) -> str:
        if _listed.get(name) is not name:  # a copy of all variables does not use each of them
            _note(name, sys._getframe(1))
        value: str = super().__getitem__(name)
        return value

    def __iter__(self) -> Iterator[str]:
        _note(ALL, sys._getframe(1))
        names = list(super().__iter__())
        _listed.update(zip(names, names, strict=True))
        return iter(names)


def watch_variables() -> None:
    """Observe from now on which variables user code reads in this process."""
    os.environ.__class__ = _WatchedEnviron


def _note(name: str, frame: FrameType) -> None:
    while frame.f_back and _only_forwards(frame):
        frame = frame.f_back
    file = frame.f_code.co_filename
    if file.startswith("<") or (is_library_path(file) and not file.startswith(f"{ALGORITHMS}/")):
        return
    if not isinstance(name, str) or _OVERRIDDEN.fullmatch(name):
        return
    source, is_data = note_variable(name, file)
    if (source, name, is_data) not in _reads:
        _reads.add((source, name, is_data))
        for log in _logs:
            _write(log, [(source, name, is_data)])


def _only_forwards(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") in ("os", "collections.abc") or frame.f_code.co_name == "expandvars"


def list_reads() -> list[tuple[str, str]]:
    """Return the source file and the name of each variable that the loaded code has read."""
    return [(source, name) for source, name, _ in _reads]


def forget_reads() -> None:
    """Note that all user code was unloaded."""
    _reads.clear()


def start_variable_log(run_dir: Path, writer: str = "host") -> None:
    """Log for a run what the loaded code has read, and what it reads from now on. A guest needs its own `writer`."""
    watch_variables()
    log = run_dir / f"{_LOG_PREFIX}{writer}"
    _logs.add(log)
    _write(log, _reads)


def stop_variable_log(run_dir: Path) -> None:
    """Log nothing more for a run."""
    _logs.difference_update([log for log in _logs if log.parent == run_dir])


def _write(log: Path, reads: Iterable[tuple[str, str, bool]]) -> None:
    lines = [json.dumps([source, name]) + "\n" for source, name, is_data in reads if not is_data]
    if lines:
        with suppress(OSError), log.open("a") as stream:  # a container does not have the directory
            stream.write("".join(lines))


def take_logged_reads(run_dir: Path) -> list[tuple[str, str]]:
    """Delete the logs of a run that has ended, and return their source files and names."""
    reads = []
    for log in run_dir.glob(f"{_LOG_PREFIX}*"):
        for line in log.read_bytes().splitlines():
            with suppress(ValueError):  # a full disk
                source, name = json.loads(line)
                reads.append((source, name))
        log.unlink()
    return reads


def name_variables(reads: Iterable[tuple[str, str]]) -> set[str]:
    """Return the names that were read. A pass over all variables selects those that start with a string of its file."""
    from testbed.usercode.scan import scan_source  # guests do not need it

    names = set()
    for source, name in reads:
        if name != ALL:
            names.add(name)
            continue
        with suppress(OSError):
            literals = scan_source(Path(source).read_bytes()).literals
            names.update(text + ALL for text in literals if _NAME_START.fullmatch(text))
            names.update(filter(_SHORT_NAME.fullmatch, literals))
    return names


def select_variables(names: Iterable[str]) -> dict[str, str]:
    """Return the values of those of these variables that are set, except the testbed's own."""
    names = set(names)
    prefixes = tuple(name.removesuffix(ALL) for name in names if name.endswith(ALL))
    selected = (name for name in sorted(os.environ) if name in names or name.startswith(prefixes))
    return {name: os.environ[name] for name in selected if not _OVERRIDDEN.fullmatch(name)}


def is_machine_variable(name: str) -> bool:
    """Return whether a variable only describes the machine or the job. It is no input, and a worker keeps its own."""
    return bool(_MACHINE.fullmatch(name)) and not _ARRAY_INDEX.fullmatch(name)


def hash_variables(names: Iterable[str]) -> dict[str, str]:
    """Return the current digest of each variable by its provenance key, except credentials and the machine's."""
    digests = {}
    for name in sorted(filterfalse(is_machine_variable, names)):
        # Another database in a connection string is another input, but a new password is not.
        values = {key: mask_passwords(value) for key, value in select_variables([name]).items()}
        if name in values and _is_secret(name, values[name]):
            continue
        settings = [item for item in values.items() if not (_is_secret(*item) or is_machine_variable(item[0]))]
        digests[KEY_PREFIX + name] = hash_value(repr(settings), name) if settings else UNSET
    return digests


def _is_secret(name: str, value: str) -> bool:
    """Return whether a variable holds a credential, unlike MODEL_KEY=resnet."""
    return is_credential(name, value) and ("KEY" not in name.upper() or is_secret_setting(name, value))


def rehash_variables(keys: Iterable[str]) -> dict[str, str]:
    """Return `hash_variables` of the variables among some provenance keys."""
    return hash_variables(key.removeprefix(KEY_PREFIX) for key in keys if key.startswith(KEY_PREFIX))
