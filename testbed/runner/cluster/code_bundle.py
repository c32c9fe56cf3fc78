"""Bundling of a run's user code for remote machines.

A worker mirrors the client's paths below one directory, so relative paths between files stay valid, and derived caches
(dataset arrays, model sizes) are reused until the code changes.
"""

import hashlib
import os
import platform
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from testbed.errors import UserError
from testbed.paths import ALGORITHMS
from testbed.runner.cluster.mirror import Mirror
from testbed.spec.run import RunSpec
from testbed.spec.user_files import DATA, list_references, replace_references
from testbed.usercode.credentials import is_credential, mask_passwords
from testbed.usercode.hidden_globals import select_hidden_globals
from testbed.usercode.inputs.variables import is_machine_variable, select_variables
from testbed.usercode.manifest import Dependencies, Manifest, UserFile, trace_reference
from testbed.usercode.objects.loading import find_objects
from testbed.usercode.observation import note_inputs
from testbed.usercode.reference import Reference
from testbed.usercode.search import find_spec, is_library, is_library_path, pin_packages
from testbed.workload.datasets.user.loader import list_read_files
from testbed.workload.datasets.user.refresh import list_loader_variables

type Files = Mapping[str, bytes]
"""File contents by relative path."""
MAX_INPUT_BYTES = 100_000_000
"""Maximum size of an input that is sent with every run. Larger ones must be on the workers."""
MAX_DATA_INPUT_BYTES = 1_000_000
"""The same for a dataset's loader, whose settings are sent but whose data is expected on the workers."""


@dataclass(frozen=True)
class CodeBundle:
    """The files of one reference in a run's manifest."""

    name: str
    """Reference in the run spec: a path, `path:function` or `module:function`."""
    path: str
    """Path component of `name`; empty for a module."""
    files: Files
    dirname: str
    """Directory name on remote machines, unique per client host and set of paths."""
    root: str = ""
    """Directory on the client to which the paths of `files` are relative."""
    packages: Mapping[str, list[str]] = field(default_factory=dict)
    """Locations on the client of the packages that it imports from other directories."""
    unsent: Sequence[str] = ()
    """Other paths near the files on the client, for which a worker uses its own copies."""
    required: Sequence[str] = ()
    """Unsent inputs without which a worker would run something else."""
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The environment variables that the code reads, and those with its hidden globals."""

    @property
    def contents(self) -> dict[str, bytes]:
        """The files by their paths on the client."""
        root = self.root or os.path.dirname(self.path)
        return {os.path.join(root, name): content for name, content in self.files.items()}


def pack(run: RunSpec) -> list[CodeBundle]:
    """Bundle all user code that a run needs."""
    bundles = []
    for role, name in list_references(run).items():
        reference = Reference.parse(name)
        dependencies = trace_reference(role, reference)
        paths = {*reference.list_package_files(), *_list_paths(dependencies)}
        inputs = [file.path for file in dependencies.files if not file.is_source]
        if role == DATA and dependencies.entry_points:
            paths.update(_list_small_data(name, dependencies.entry_points[0]))
            inputs += _list_data_files(name)
        objects = find_objects(reference.file)
        if objects and objects.stat().st_size <= MAX_INPUT_BYTES:
            paths.add(objects)
        if paths:
            bundle = _make_bundle(name, str(reference.file or ""), paths, dependencies.packages)
            required = [str(file.path) for file in dependencies.files if file.path not in paths and _is_required(file)]
            unsent = _list_unsent(paths, inputs)
            if objects and objects not in paths:
                required.append(str(objects))
                unsent += [str(objects.parent), str(objects)]  # the latter, if this mirror also has sent objects
            variables = {**_select_settings(role, name), **bundle.variables}
            bundles.append(replace(bundle, unsent=unsent, required=required, variables=variables))
    if path := run.workload.checkpoint:
        bundles.append(_make_bundle(path, path, {Path(path)}, {}))
    return [replace(bundle, dirname=_name_mirror(bundle, bundles)) for bundle in bundles]


def _select_settings(role: str, reference: str) -> dict[str, str]:
    """Return the variables that some code reads. A worker has its own credentials, but not connection strings."""
    names = Manifest.from_references({role: reference}).variables
    if role == DATA:
        names |= list_loader_variables(reference)
    variables = select_variables(names).items()
    settings = {name: value for name, value in variables if not is_machine_variable(name)}
    return {name: value for name, value in settings.items() if not is_credential(name, mask_passwords(value))}


def _list_paths(dependencies: Dependencies) -> list[Path]:
    paths = [file.path for file in dependencies.files if _is_sent(file, dependencies.entry_points[0])]
    # Without these, a file in a package would lose its relative imports.
    markers = [path.with_name("__init__.py") for path in dependencies.entry_points]
    return [*paths, *filter(Path.is_file, markers)]


def _list_data_files(name: str) -> set[Path]:
    return {Path(os.path.normpath(path)) for path in list_read_files(name)}


def _list_small_data(name: str, loader: Path) -> list[Path]:
    """Return the files below a loader's directory that it read, unless they amount to a dataset."""
    files = [UserFile(DATA, path.name, path, is_source=False) for path in _list_data_files(name)]
    paths = [file.path for file in files if file.path.is_relative_to(loader.parent) and _is_sent(file, loader)]
    return paths if sum(path.stat().st_size for path in paths) <= MAX_DATA_INPUT_BYTES else []


def _is_sent(file: UserFile, entry_point: Path) -> bool:
    if file.is_source:
        return not (file.path.is_relative_to(ALGORITHMS) and file.name.startswith(f"{ALGORITHMS.name}/"))
    if os.path.isabs(file.name):  # the code would not look at the copy
        return False
    own_parts = file.path.relative_to(os.path.commonpath([file.path, entry_point])).parts
    if any(part.startswith(".") for part in own_parts):  # credentials and caches
        return False
    return file.path.stat().st_size <= (MAX_DATA_INPUT_BYTES if file.role == DATA else MAX_INPUT_BYTES)


def _is_required(file: UserFile) -> bool:
    """Return whether a worker needs its own copy of an unsent input. It may have other credentials and caches."""
    if not file.is_observed or file.role == DATA:  # a dataset is compared by its content
        return False
    if file.path.name.startswith(".env"):
        return False
    return not str(file.path).startswith(f"{Path.home()}/.")


def _list_unsent(sent: set[Path], inputs: Sequence[Path]) -> list[str]:
    """Return the other paths that code may reach from its own location.

    These are the entries of its directories and of their common parent, and those that lead to a known input.
    """
    ancestors = {parent for file in sent for parent in file.parents}
    top = Path(os.path.commonpath([file.parent for file in sent])).parent
    entries = {path for file in inputs for path in (file, *file.parents) if path.parent in ancestors}
    for directory in ancestors:
        if directory.is_relative_to(top) and not is_library_path(directory):
            with suppress(PermissionError):
                entries.update(directory.iterdir())
    return sorted(str(path) for path in entries - ancestors - sent if path.name != "__pycache__")


def _make_bundle(name: str, path: str, paths: set[Path], packages: Mapping[str, list[str]]) -> CodeBundle:
    locations = [location for package in packages.values() for location in package]
    root = os.path.commonpath([os.path.dirname(item) for item in (*map(str, paths), *locations)])
    files = {str(file.relative_to(root)): file.read_bytes() for file in sorted(paths)}
    variables = select_hidden_globals(Path(path).read_bytes()) if path.endswith(".py") else {}
    return CodeBundle(name, path, files, "", root, packages, variables=variables)


def _name_mirror(bundle: CodeBundle, bundles: Sequence[CodeBundle]) -> str:
    """Name a mirror after the client and the paths in it.

    Bundles with a common file or package share one, so that they import the same modules. The others have their own,
    so that a worker caches a dataset once for all algorithms.
    """
    paths = {*bundle.contents, *bundle.packages}
    for _ in bundles:  # each pass adds at least one of the bundles that are connected indirectly
        for other in bundles:
            other_paths = {*other.contents, *other.packages}
            if paths & other_paths:
                paths |= other_paths
    return hashlib.sha256(ascii([platform.node(), *sorted(paths)]).encode()).hexdigest()[:16]


def unpack(run: RunSpec, bundles: Sequence[CodeBundle]) -> RunSpec:
    """Write the bundles to the local cache and return `run` with its paths pointing to them.

    Raises:
        UserError: If this machine lacks an input that was not sent.
    """
    for bundle in bundles:
        for path in bundle.required:
            if not os.path.exists(path):
                raise UserError(
                    f"{bundle.name} reads {path}, which is not uploaded; copy it to that path on the worker"
                )
    for dirname in {bundle.dirname for bundle in bundles}:
        group = [bundle for bundle in bundles if bundle.dirname == dirname]
        files = {path: content for bundle in group for path, content in bundle.contents.items()}
        Mirror(dirname).update(files, {path for bundle in group for path in bundle.unsent})
    return replace_references(run, {bundle.name: _activate(bundle) for bundle in bundles})


def _activate(bundle: CodeBundle) -> str:
    """Make a mirrored bundle importable, and return its local reference."""
    mirror = Mirror(bundle.dirname)
    os.environ.update(bundle.variables)
    for name, locations in bundle.packages.items():
        installed = find_spec(name)
        if not (is_library_path(locations[0]) and installed and is_library(installed)):
            pin_packages({name: [str(mirror.locate(location)) for location in locations]})
    if not bundle.path:
        return bundle.name
    entry_point = mirror.locate(bundle.path)
    if entry_point.suffix == ".py":
        inputs = [mirror.locate(path) for path in bundle.contents if not path.endswith(".py")]
        # The source has the digest of its objects, whose pickle varies.
        objects = find_objects(entry_point)
        note_inputs(entry_point, [path for path in inputs if path != objects])  # workers run no smoke test
    return str(entry_point) + bundle.name.removeprefix(bundle.path)
