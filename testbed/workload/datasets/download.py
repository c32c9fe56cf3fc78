"""Dataset download and installation. Only `DatasetInstaller.install` accesses the network."""

import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from testbed.paths import format_command, get_cache_dir, strip_installation
from testbed.system.downloads.progress import show_status
from testbed.system.locks import try_lock_file
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.cache import (
    check_cache,
    ensure_writable,
    hash_arrays,
    load_arrays,
    load_metadata,
    lock_dataset,
    save_arrays,
)

TIMEOUT = 600.0
"""Timeout of a download command, in seconds."""


@dataclass(frozen=True)
class DatasetInstaller:
    """Installer of a downloadable dataset."""

    name: str
    archive: str
    """The name of the file to download, or the names if there are several."""
    upstream: str
    """Web page or command for downloading the archive manually."""
    fetch: Callable[[Path], Path]
    """Callback that downloads into a directory and returns the path, or raises `ValueError`.

    The directory keeps what an interrupted call left in it.
    """
    read: Callable[[Path], dict[str, Array]]
    """Callback that reads `Dataset` arrays from an archive or directory, or raises `ValueError`."""
    can_fetch: Callable[[], bool] = lambda: True
    """Callback returning whether the dependencies of `fetch` are installed."""
    has_several_files: bool = False
    """Whether `archive` lists several files, which are imported from one directory."""
    mirror_variable: str = ""
    """The environment variable that gives `fetch` another source, if there is one."""

    @property
    def _hint(self) -> str:
        command = format_command("data", "get", self.name)
        if self.can_fetch():
            return f"get it with: {command}"
        return f"get {self.archive} ({self.upstream}), then: {command} --from {self.archive}"

    def check(self) -> str:
        """Return an error message if the dataset is missing or corrupt, otherwise an empty string."""
        if load_metadata(self.name) is None:
            return f"{self.name} is not installed; {self._hint}"
        if problem := check_cache(self.name, self._hint):
            return problem
        if "test_labels" not in self.load():
            return f"{self.name} has no test set; {self._hint}"
        return ""

    def load(self) -> dict[str, Array]:
        """Memory-map the installed arrays."""
        return load_arrays(self.name, strip_installation(self._hint))  # a run stores its error

    def install(self, num_samples: int, path: Path | None = None) -> None:
        """Install the dataset in the cache.

        Args:
            num_samples: Expected number of training samples.
            path: Local archive or directory. If None, the dataset is downloaded.

        Raises:
            DatasetError: If the download fails or the data is invalid.
        """
        if path is not None and not path.exists():
            raise DatasetError(f"{path} does not exist; check the path")
        with _open_download_dir(self.name) as directory:
            source = path or self._download(directory)
            try:
                arrays = self.read(source)
                if (count := len(arrays["train_labels"])) != num_samples:
                    raise ValueError(f"expected {num_samples:,} training samples, got {count:,}")
            except ValueError as error:
                if path is None:
                    shutil.rmtree(directory, ignore_errors=True)
                hint = f"get {self.archive} again ({self.upstream})"
                raise DatasetError(f"{path or self.name}: {error}; {hint}") from None
            with lock_dataset(self.name):
                save_arrays(self.name, arrays, {"content": hash_arrays(dict(sorted(arrays.items())))})

    def _download(self, directory: Path) -> Path:
        show_status(f"{self.name}: downloading")
        try:
            return self.fetch(directory)
        except ValueError as error:
            hint = f"download {self.archive} manually ({self.upstream})"
            if self.has_several_files:
                hint += f" into a directory and run: {format_command()} data get {self.name} --from DIRECTORY"
            else:
                hint += f" and run: {format_command()} data get {self.name} --from {self.archive}"
            mirror = f", set {self.mirror_variable} to the URL of a mirror" if self.mirror_variable else ""
            raise DatasetError(f"{self.name}: {error}{mirror}, or {hint}") from None
        finally:
            show_status("")


@contextmanager
def _open_download_dir(name: str) -> Iterator[Path]:
    """Yield the directory for a dataset's downloads. If the block fails, its files remain for the next command.

    If another command is using that directory, a temporary one takes its place.
    """
    directory = get_cache_dir() / "downloads" / name
    with suppress(OSError):  # reported when the dataset is saved
        directory.parent.mkdir(parents=True, exist_ok=True)
    lock = try_lock_file(directory.with_suffix(".lock"))
    if lock is None:
        with tempfile.TemporaryDirectory(prefix="wan-testbed-") as temp_dir:
            yield Path(temp_dir)
        return
    with lock:
        with ensure_writable(directory.parent):
            directory.mkdir(exist_ok=True)
        yield directory
        shutil.rmtree(directory, ignore_errors=True)


def run_downloader(command: Sequence[str], cwd: Path) -> Path:
    """Run a download command in `cwd` and return the single file it creates.

    Raises:
        ValueError: If the command is not installed, fails or times out.
    """
    client = "pip" if "pip" in command else command[0]
    if shutil.which(command[0]) is None:
        raise ValueError(f"{client} is not installed; install it (sudo apt-get install {client})")
    try:
        result = subprocess.run(
            command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired:
        raise ValueError(f"{client} timed out after {TIMEOUT:g} s; check the network") from None
    files = list(cwd.iterdir())
    if result.returncode or len(files) != 1:
        raise ValueError(f"{client} download failed ({_find_error_line(result.stderr)}); check the network")
    return files[0]


def _find_error_line(output: str) -> str:
    """Return the first error line of a command's output, or else its last line."""
    lines = [line.strip() for line in output.splitlines() if line.strip()] or ["no output"]
    return next((line for line in lines if re.match(r"(npm )?err", line, re.IGNORECASE)), lines[-1])
