"""Downloads of Debian packages from the machine's configured mirror, without root.

apt runs with a private source list and state directory. It therefore applies the machine's proxy and credentials and
verifies Debian's signatures, but changes nothing in the system.
"""

import io
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath

from testbed.system.downloads.files import DownloadError

TIMEOUT = 1800.0
"""Timeout of one apt command, in seconds."""
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
_RELEASES = ("bullseye", "bookworm", "trixie", "forky", "duke", "sid", "oldstable", "stable", "testing", "unstable")
_AR_MAGIC, _AR_HEADER_SIZE = b"!<arch>\n", 60


class Mirror:
    """The package index of one Debian release. Create it with `open_mirror`."""

    def __init__(self, state_dir: Path, sources: list[str]) -> None:
        self._state_dir = state_dir
        for name in ("lists/partial", "archives/partial", "empty"):
            (state_dir / name).mkdir(parents=True)
        (state_dir / "sources.list").write_text("".join(f"{line}\n" for line in sources))
        (state_dir / "status").touch()
        # Configuration files are read before command-line options, which cannot clear a list.
        hooks = ("Pre-Invoke", "Post-Invoke", "Post-Invoke-Success")
        settings = {
            "Dir::Etc::SourceList": state_dir / "sources.list", "Dir::Etc::SourceParts": state_dir / "empty",
            "Dir::Etc::Preferences": state_dir / "status", "Dir::Etc::PreferencesParts": state_dir / "empty",
            "Dir::State::Lists": state_dir / "lists", "Dir::State::status": state_dir / "status",
            "Dir::Cache": state_dir, "APT::Default-Release": "", "Acquire::Languages": "none",
            "Acquire::Retries": 1, "Acquire::http::Timeout": 20, "Acquire::https::Timeout": 20,
        }  # fmt: skip
        lines = [f"#clear APT::Update::{hook};" for hook in hooks]
        lines += [f'{key} "{value}";' for key, value in settings.items()]
        (state_dir / "apt.conf").write_text("\n".join(lines) + "\n")
        # One unreachable repository is not fatal. If it was needed, `list_versions` reports its error.
        self._update_error = _find_error(self._run("apt-get", "update").stderr)

    def list_versions(self, package: str) -> list[str]:
        """Return the available versions of a package, newest first.

        Raises:
            DownloadError: If there are none.
        """
        rows = [line.split("|") for line in self._run("apt-cache", "madison", package).stdout.splitlines()]
        if not (versions := list(dict.fromkeys(row[1].strip() for row in rows if len(row) == 3))):
            cause = f" ({self._update_error})" if self._update_error else ""
            raise DownloadError(f"the Debian mirror does not provide {package}{cause}")
        return versions

    def download(self, package: str, version: str, directory: Path) -> Path:
        """Download a binary package into an empty directory and return its path."""
        self._fetch(directory, "download", f"{package}={version}")
        return next(directory.glob("*.deb"))

    def download_source(self, package: str, version: str, directory: Path) -> None:
        """Download the files of a source package into a directory."""
        self._fetch(directory, "source", "--download-only", "--only-source", f"{package}={version}")

    def _fetch(self, directory: Path, *arguments: str) -> None:
        result = self._run("apt-get", *arguments, cwd=directory)
        if result.returncode:
            raise DownloadError(f"apt-get cannot download {arguments[-1]} ({_find_error(result.stderr)})")

    def _run(self, program: str, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        return _run_apt([program, "-q", "-c", str(self._state_dir / "apt.conf"), *arguments], cwd)


@contextmanager
def open_mirror(release: str | None = None, kind: str = "deb") -> Iterator[Mirror]:
    """Fetch a package index from the Debian mirrors in the machine's apt sources.

    Args:
        release: Code name of a release, such as "bookworm". Defaults to the releases that the machine uses.
        kind: "deb" for binary packages or "deb-src" for source packages.

    Raises:
        DownloadError: If the machine has no Debian mirror.
    """
    suites = [
        (uri, release + ("-security" if suite.endswith("-security") else "") if release else suite)
        for uri, suite in list_configured_suites()
    ]
    if not suites:
        raise DownloadError("this machine has no Debian mirror in its apt sources")
    with tempfile.TemporaryDirectory(prefix="wan-testbed-apt-") as state_dir:
        sources = [f"{kind} [signed-by={KEYRING}] {uri} {suite} main" for uri, suite in dict.fromkeys(suites)]
        yield Mirror(Path(state_dir), sources)


def list_configured_suites() -> list[tuple[str, str]]:
    """Return the URI and suite of each apt source that is named after a Debian release."""
    if shutil.which("apt-get") is None or not KEYRING.exists():
        return []
    listing = _run_apt(
        ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)"]
    )
    rows = [line.split() for line in listing.stdout.splitlines()]
    return [(row[0], row[1]) for row in rows if row[2:] == ["main"] and row[1].partition("-")[0] in _RELEASES]


def _run_apt(command: list[str], cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(
            command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired:
        raise DownloadError(f"{command[0]} timed out after {TIMEOUT:g} s") from None


def _find_error(output: str) -> str:
    """Return apt's first error, or else its first warning about a failed download."""
    lines = output.splitlines()
    errors = [line for line in lines if line.startswith("E: ")] + [line for line in lines if "Failed to fetch" in line]
    return errors[0][3:] if errors else ""


def extract_files(package: Path, predicate: Callable[[PurePosixPath], bool], directory: Path) -> list[Path]:
    """Extract the files of a `.deb` package whose paths satisfy `predicate` into `directory`, without their parents.

    Raises:
        DownloadError: If the package is corrupt.
    """
    extracted = []
    try:
        with package.open("rb") as file:
            _seek_to_data(file)
            with tarfile.open(fileobj=file, mode="r|*") as archive:
                for member in archive:
                    if member.isfile() and predicate(path := PurePosixPath(member.name)):
                        content = archive.extractfile(member)
                        assert content is not None
                        with (directory / path.name).open("wb") as target:
                            shutil.copyfileobj(content, target)
                        extracted.append(directory / path.name)
    except (ValueError, EOFError, tarfile.TarError) as error:
        raise DownloadError(f"{package} is not a valid Debian package ({error})") from None
    return extracted


def _seek_to_data(file: io.BufferedReader) -> None:
    """Move to the `data.tar` member of an ar archive; see deb(5)."""
    if file.read(len(_AR_MAGIC)) != _AR_MAGIC:
        raise ValueError("not an ar archive")
    while not (header := file.read(_AR_HEADER_SIZE)).startswith(b"data.tar"):
        if len(header) < _AR_HEADER_SIZE:
            raise ValueError("no data archive")
        size = int(header[48:58])
        file.seek(size + size % 2, io.SEEK_CUR)
