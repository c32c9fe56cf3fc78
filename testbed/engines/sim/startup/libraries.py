"""The libraries that algorithms, models, losses and metrics import, which the fork server imports once for all runs.

The user's own modules are left to each run, so that runs share none of their state. So is any library whose import
would have an effect that a fork does not reproduce.
"""

import ast
import json
import os
import pickle
import random
import re
import select
import signal
import sys
import tempfile
import warnings
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from importlib import import_module
from itertools import groupby

import numpy as np

from testbed.builtin_import import BUILTIN_PACKAGE
from testbed.compute.determinism import enable_determinism
from testbed.paths import ALGORITHMS, PACKAGE, get_cache_dir
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS, import_builtin
from testbed.spec.run import RunSpec
from testbed.spec.user_files import ALGORITHM, DATA, build_manifest, list_references
from testbed.usercode.file_references import SYSTEM_DIRS, get_file_stamp
from testbed.usercode.observation import record_accesses
from testbed.usercode.reference import Reference
from testbed.usercode.search import find_spec, is_library, is_library_path
from testbed.workload.datasets.registry import get_dataset_info

REQUEST = "TESTBED_PRELOAD"
"""Environment variable that tells a new fork server the runs' arithmetic, libraries and built-in algorithms."""
IMPORT_TIMEOUT = 120.0
LIBRARY_VARIABLES: dict[str, str] = {}
"""The environment variables that the preloaded libraries have set."""
_built_in_stamps: dict[str, str] = {}
"""The state of each built-in algorithm's file before any was preloaded."""
_PRELOADS_LIBRARIES = ContextVar("preloads_libraries", default=False)
_CONFIGURES_IMPORTS = re.compile(rb"\benviron\b(?!\.get\()|putenv|dotenv|\bsys\.(path|modules|meta_path)\b|addsitedir")
"""Code after which an import may give something else, as after `os.environ["KERAS_BACKEND"] = "torch"`."""


@contextmanager
def preload_libraries() -> Iterator[None]:
    """Let a fork server that starts in the block import the libraries of its runs.

    This is for a process with one experiment. In a notebook, the server outlives edits of the code.
    """
    token = _PRELOADS_LIBRARIES.set(True)
    try:
        yield
    finally:
        _PRELOADS_LIBRARIES.reset(token)


@contextmanager
def request_libraries(runs: Sequence[RunSpec]) -> Iterator[None]:
    """Tell a fork server that starts in the block which libraries to import."""
    arithmetics = {run.torch.arithmetic for run in runs}  # an import may run an operator, which fixes the arithmetic
    uses_gpu = any(run.torch.device != "cpu" for run in runs)  # or initialise a GPU before the run has chosen one
    if _PRELOADS_LIBRARIES.get() and sys.platform == "linux" and len(arithmetics) == 1 and not uses_gpu:
        os.environ[REQUEST] = json.dumps([arithmetics.pop(), list_libraries(runs), _list_built_ins(runs)])
    try:
        yield
    finally:
        os.environ.pop(REQUEST, None)


def forget_edited_built_ins() -> None:
    """Make a run import the built-in algorithms again if one was edited since the fork server preloaded them."""
    if any(get_file_stamp(file) != stamp for file, stamp in _built_in_stamps.items()):
        for name in [name for name in sys.modules if name.partition(".")[0] in (ALGORITHMS.name, BUILTIN_PACKAGE)]:
            del sys.modules[name]


def list_libraries(runs: Iterable[RunSpec]) -> list[str]:
    """Return the library modules that every run imports unconditionally, in the order of their imports.

    A library may patch others when it is imported, so no run gets one that it would not import itself.
    """
    distinct = {(run.algorithm.name, *list_references(run).values()): run for run in runs}
    first, *others = [_list_run_libraries(run) for run in distinct.values()] or [[]]
    return [name for name in dict.fromkeys(first) if all(name in modules for modules in others)]


def _list_run_libraries(run: RunSpec) -> list[str]:
    roles = [ALGORITHM, *run.workload.functions]
    if get_dataset_info(run.workload.data).lazy:  # otherwise, runs read the cached arrays
        roles.insert(0, DATA)
    manifest = build_manifest(run).select(*roles)
    try:
        sources = [file.path.read_bytes() for file in manifest.sources if file.path.suffix == ".py"]
        with warnings.catch_warnings(action="ignore"):
            trees = [ast.parse(source) for source in sources]
    except OSError, SyntaxError, ValueError, RecursionError:  # reported by the run
        return []
    if any(map(_CONFIGURES_IMPORTS.search, sources)):
        return []
    used = {Reference.parse(text).name for text in list_references(run).values()}
    for tree in trees:
        used |= _list_used_names(tree)
    libraries = {name for role in manifest.roles.values() for name in role.libraries if _is_installed(name)}
    imports = [name for tree in trees for name in _list_imports(tree.body, used)]
    return [name for name in imports if name.partition(".")[0] in libraries]


def _list_built_ins(runs: Iterable[RunSpec]) -> list[str]:
    names = {run.algorithm.name for run in runs if not run.algorithm.file}
    return sorted(names.intersection(BUILTIN_ALGORITHMS))


def _is_installed(name: str) -> bool:
    if name in (PACKAGE.name, ALGORITHMS.name, "__main__", "__future__"):
        return False
    if name in sys.stdlib_module_names:
        return True
    spec = find_spec(name)
    return spec is not None and is_library(spec)


def _list_used_names(tree: ast.Module) -> set[str]:
    """Return the names that a module mentions outside its top-level conditions, such as the main guard."""
    names = set()
    for statement in tree.body:
        if isinstance(statement, ast.If):
            continue
        for node in ast.walk(statement):
            match node:
                case ast.Name(id=name) | ast.Attribute(attr=name) | ast.alias(name=name):
                    names.add(name)
    return names


def _list_imports(body: Sequence[ast.stmt], used: Collection[str], is_class: bool = False) -> Iterator[str]:
    """Yield the absolute imports that depend on no condition. `from a import b` gives `a` and `a.b`."""
    for node in body:
        match node:
            case ast.Import():
                yield from (alias.name for alias in node.names)
            case ast.ImportFrom(module=str(module), level=0):
                yield module
                yield from (f"{module}.{alias.name}" for alias in node.names if alias.name != "*")
            case ast.Try() | ast.With():
                yield from _list_imports(node.body, used)
            case ast.ClassDef():
                yield from _list_imports(node.body, used, is_class=True)
            case ast.FunctionDef() | ast.AsyncFunctionDef() if is_class or node.name in used:
                yield from _list_imports(node.body, used)


def import_requested_libraries() -> None:
    """Import the libraries of `request_libraries`, in the fork server."""
    if REQUEST not in os.environ:
        return
    arithmetic, modules, built_ins = json.loads(os.environ.pop(REQUEST))
    enable_determinism(arithmetic)
    variables = dict(os.environ)
    if any(name.partition(".")[0] == "torch" for name in modules):
        import_module("torch")  # first, so that its state can be compared
    for _, group in groupby(modules, lambda name: name.partition(".")[0]):
        if missing := [name for name in group if not _is_imported(name)]:
            _import_or_roll_back(missing)
    _built_in_stamps.update({str(file): get_file_stamp(file) for file in ALGORITHMS.glob("*.py")})
    for name in built_ins:
        with suppress(Exception):  # reported by the run
            import_builtin(name)
    LIBRARY_VARIABLES.update(os.environ.items() - variables.items())


def _is_imported(name: str) -> bool:
    parent, _, attribute = name.rpartition(".")
    return name in sys.modules or attribute in getattr(sys.modules.get(parent), "__dict__", ())


def _import_or_roll_back(modules: Sequence[str]) -> None:
    """Import modules in a child, which takes over from this process only if the import was harmless."""
    reader, writer = os.pipe()
    try:
        child = os.fork()
    except OSError:
        child = None
    if child == 0:
        os.close(reader)
        if not _import_harmlessly(modules):
            os._exit(1)
        os.write(writer, b"\0")
        os.close(writer)
        return
    os.close(writer)
    if child is not None:
        has_answered = select.select([reader], [], [], IMPORT_TIMEOUT)[0]
        if has_answered and os.read(reader, 1):
            os.waitpid(child, 0)
            os._exit(0)
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
    os.close(reader)


def _import_harmlessly(modules: Sequence[str]) -> bool:
    """Import modules, and return whether that succeeded without output, inputs or a change of the process."""
    try:
        with tempfile.TemporaryFile() as output, open(os.devnull, "rb") as no_input:
            originals = {1: os.dup(1), 2: os.dup(2)}
            os.dup2(no_input.fileno(), 0)
            for descriptor in originals:
                os.dup2(output.fileno(), descriptor)
            before = _describe_process()
            with record_accesses() as accessed:
                for name in modules:
                    _import(name)
            sys.stdout.flush()
            sys.stderr.flush()
            is_unchanged = before.items() <= _describe_process().items()
            is_silent = not os.fstat(output.fileno()).st_size
            is_harmless = is_unchanged and is_silent and not any(map(_may_be_input, accessed))
            for descriptor, original in originals.items():
                os.dup2(original, descriptor)
                os.close(original)
            return is_harmless
    except BaseException:  # the run repeats the import, and reports the error
        return False


def _import(name: str) -> None:
    """Import a module, unless the name is an attribute of its parent, as `from a import b` would."""
    parent, _, attribute = name.rpartition(".")
    if not (parent in sys.modules and hasattr(sys.modules[parent], attribute)):
        import_module(name)


def _may_be_input(path: str) -> bool:
    """Return whether a path may be a file of the user's, which each run must be seen to open."""
    path = os.path.abspath(path)
    ignored = (*SYSTEM_DIRS, "/usr/lib/", "/usr/share/", f"{sys.prefix}/", f"{get_cache_dir().parent}/")
    return os.path.isfile(path) and not is_library_path(path) and not path.startswith(ignored)


def _describe_process() -> dict[str, object]:
    """Return the threads and descriptors, which a fork loses or shares, and the state that could affect other runs."""
    state: dict[str, object] = {name: set(os.listdir(f"/proc/self/{name}")) for name in ("task", "fd")}
    state["python"] = os.getcwd(), sys.stdout, sys.stderr, random.getstate()
    state["numpy"] = pickle.dumps(np.random.get_state()), np.geterr()
    if torch := sys.modules.get("torch"):
        state["torch"] = torch.get_rng_state().tolist(), torch.get_default_dtype(), torch.is_grad_enabled()
    return state
