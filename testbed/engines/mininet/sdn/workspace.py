"""The files that a user's controller sees, and the collection of those that it writes.

The controller runs in its project's directory, as under `ryu-manager`. An overlay adds the files that a Mininet script
exported, and receives all changes. Runs therefore affect neither each other nor the user's files.

The controller sees a file that a program creates within a second.
"""

import base64
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from testbed.engines.mininet.namespaces import bind, isolate_process, mount
from testbed.network.controller import LOG_FILE, Controller

_MS_REMOUNT = 0x20


class Workspace:
    """The view of the file system for one process and its children.

    Args:
        controller: A controller with at least one file.
        output_dir: Directory that receives what the controller writes.
        scratch: Temporary directory of the switches.
    """

    def __init__(self, controller: Controller, output_dir: Path, scratch: Path) -> None:
        self._controller = controller
        self._output_dir = output_dir.resolve()
        self._scratch = scratch.resolve()
        self._state = self._scratch / "workspace"
        self._home = Path(controller.files[0]).parent.resolve()
        self._project = (self._home / controller.project).resolve()
        self._layers: dict[Path, Path] = {}
        """Directory with the layers of each overlay, by its mount point."""
        self._exported: dict[Path, bytes] = {}
        self.cwd = self._home

    def enter(self) -> list[str]:
        """Give the calling process the controller's view, and return warnings about what is missing from it."""
        exports = self._list_exports()
        self._state.mkdir()
        with suppress(OSError):  # the live engine's kernel may not allow overlays
            isolate_process()
            mount("tmpfs", str(self._state), "tmpfs")
            for directory in sorted({self._project, self._home, *map(_find_existing_parent, exports)}):
                if directory != Path("/") and not self._is_covered(directory):
                    with suppress(OSError):
                        self._cover(directory)
        warnings = []
        if not self._is_covered(self._home):
            self.cwd = self._state / "upper"
            self.cwd.mkdir()
            self._layers[self.cwd] = self._state
            warnings.append(f"{self._home} cannot be overlaid, so the controller can change existing files there")
        if self._controller.exports is not None:
            # The script and the controller are normally started in one directory, even if their files are apart.
            origin = (self._home / self._controller.exports.directory).resolve()
            for path, content in exports.items():
                self._place(path, content)
                if path.is_relative_to(origin):
                    self._place(self.cwd / path.relative_to(origin), content)
        for directory in (self._home, self._project):
            self._link_entries(directory, self.cwd)
        return warnings

    def refresh(self) -> None:
        """Let the controller find files that other processes have created. An overlay caches their absence."""
        for directory in self._layers:
            with suppress(OSError):
                mount("", str(directory), flags=_MS_REMOUNT)

    def save_outputs(self) -> None:
        """Copy what the controller has written to the output directory, without replacing any file there."""
        for path, content in self._iter_outputs():
            base = next(base for base in (self.cwd, self._project, Path("/")) if path.is_relative_to(base))
            target = self._output_dir / path.relative_to(base)
            if target.exists() and target.name != LOG_FILE:
                target = target.with_name(f"controller-{target.name}")
            target.parent.mkdir(parents=True, exist_ok=True)
            with target.open("ab") as file:
                file.write(content)

    def _list_exports(self) -> dict[Path, bytes]:
        if self._controller.exports is None:
            return {}
        return {(self._home / name).resolve(): base64.b64decode(text) for name, text in self._controller.exports.files}

    def _is_covered(self, path: Path) -> bool:
        """Return whether writing to a path leaves the user's files unchanged."""
        path = path.resolve()
        device = _find_existing_parent(path / "file").stat().st_dev
        return any(path.is_relative_to(top) and top.stat().st_dev == device for top in self._layers)

    def _cover(self, directory: Path) -> None:
        """Mount an overlay on a directory. The mounts below it and the run's own directories stay as they are."""
        layers = self._state / str(len(os.listdir(self._state)))
        for name in ("lower", "upper", "work", "merged"):
            (layers / name).mkdir(parents=True)
        bind(str(directory), str(layers / "lower"))
        os.chdir(layers)  # the options cannot hold every path
        mount("overlay", "merged", "overlay", "lowerdir=lower,upperdir=upper,workdir=work")
        kept: list[Path] = []
        for path in sorted({self._output_dir, self._scratch, *_list_mount_points()}):
            if directory in path.parents and not any(map(path.is_relative_to, kept)):
                bind(str(path), str(layers / "merged" / path.relative_to(directory)))
                kept.append(path)
        bind(str(layers / "merged"), str(directory))
        self._layers[directory] = layers

    def _place(self, path: Path, content: bytes) -> None:
        if self._is_covered(path):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
            self._exported[path] = content

    def _link_entries(self, source: Path, target: Path) -> None:
        """Make the entries of `source` appear in `target`, unless it has its own."""
        if source == target or not self._is_covered(target):
            return
        for entry in source.iterdir():
            link = target / entry.name
            if not os.path.lexists(link):
                link.symlink_to(entry)
            elif entry.is_dir() and any(link in path.parents for path in self._exported):
                self._link_entries(entry, link)

    def _iter_outputs(self) -> Iterator[tuple[Path, bytes]]:
        """Yield each written file with its content, less any earlier content to which the controller appended."""
        for directory, layers in self._layers.items():
            for file in sorted((layers / "upper").rglob("*")):
                if file.is_symlink() or not file.is_file():
                    continue
                name = file.relative_to(layers / "upper")
                content = file.read_bytes()
                earlier = self._exported.get(directory / name)
                if earlier is None and (layers / "lower" / name).is_file():
                    earlier = (layers / "lower" / name).read_bytes()
                if content != earlier:
                    yield directory / name, content.removeprefix(earlier or b"")


def _find_existing_parent(path: Path) -> Path:
    return next(parent for parent in path.parents if parent.is_dir())


def _list_mount_points() -> Iterator[Path]:
    for line in Path("/proc/self/mounts").read_bytes().splitlines():
        name = re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), line.split()[1])
        if os.path.exists(name):
            yield Path(os.fsdecode(name))
