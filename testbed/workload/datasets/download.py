"""Data sets to download, and the clients that fetch them. Nothing is fetched unless `Origin.get` is called."""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.workload.datasets.base import Array, DataMissing
from testbed.workload.datasets.cache import cache_fault, hash_arrays, load_arrays, load_facts, save_arrays

LIMIT = 600.0
"""timeout of a client in seconds."""


@dataclass(frozen=True)
class Origin:
    """Where a data set comes from, and how to install it. Its methods raise DataMissing, with the remedy."""

    name: str
    archive: str
    """The name of the file to download."""
    offered: str
    """The page or the command from which a user can get that file."""
    fetch: Callable[[Path], Path]
    """Fetches the data into an empty folder and returns its path there. ValueError with the remedy."""
    read: Callable[[Path], dict[str, Array]]
    """Reads the arrays of `testbed.workload.datasets.base.Data` from the archive or its folder; ValueError for anything else."""
    fetches: Callable[[], bool] = lambda: True
    """Whether this machine has what `fetch` needs."""

    @property
    def _remedy(self) -> str:
        command = f"testbed data get {self.name}"
        if self.fetches():
            return f"get it with: {command}"
        return f"get {self.archive} ({self.offered}), then: {command} --from {self.archive}"

    def missing(self) -> str:
        """What is wrong and the remedy, if it is not installed or damaged; else empty."""
        if load_facts(self.name) is None:
            return f"{self.name} is not installed; {self._remedy}"
        return cache_fault(self.name, self._remedy)

    def arrays(self) -> dict[str, Array]:
        """The arrays, memory-mapped from the cache folder."""
        return load_arrays(self.name, self._remedy)

    def get(self, samples: int, place: Path | None = None) -> None:
        """Install it in the cache folder, from the user's folder or archive `place`, or else by fetching it.

        DataMissing unless it has exactly `samples` training samples.
        """
        if place is not None and not place.exists():
            raise DataMissing(f"there is no {place}; check the path")
        with tempfile.TemporaryDirectory(prefix="wan-testbed-") as folder:
            source = place or self._fetched(Path(folder))
            try:
                arrays = self.read(source)
                if (count := len(arrays["train_labels"])) != samples:
                    raise ValueError(f"it holds {count:,} training samples, not {samples:,}")
            except ValueError as error:
                raise DataMissing(f"{place or self.name}: {error}; get {self.archive} again ({self.offered})") from None
        save_arrays(self.name, arrays, {"content": hash_arrays(dict(sorted(arrays.items())))})

    def _fetched(self, folder: Path) -> Path:
        try:
            return self.fetch(folder)
        except ValueError as error:
            by_hand = f"testbed data get {self.name} --from {self.archive}"
            raise DataMissing(
                f"{self.name}: {error}, or get {self.archive} elsewhere ({self.offered}) and run: {by_hand}"
            ) from None


def fetch_with(command: Sequence[str], folder: Path) -> Path:
    """Run a client's command, and return the one file that it downloads to the folder. ValueError with the remedy."""
    client = "pip" if "pip" in command else command[0]
    if shutil.which(command[0]) is None:
        raise ValueError(f"{client} is not installed; install it (sudo apt-get install {client})")
    try:
        done = subprocess.run(
            command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT, check=False
        )
    except subprocess.TimeoutExpired:
        raise ValueError(f"{client} timed out after {LIMIT:g} s; check the network") from None
    files = list(folder.iterdir())
    if done.returncode or len(files) != 1:
        raise ValueError(f"{client} could not fetch it ({_error_line(done.stderr)}); check the network")
    return files[0]


def _error_line(output: str) -> str:
    """The line of a client's output that explains its failure: the first marked as an error, or else the last."""
    lines = [line.strip() for line in output.splitlines() if line.strip()] or ["no output"]
    return next((line for line in lines if re.match(r"(npm )?err", line, re.IGNORECASE)), lines[-1])
