"""Tests on conda-forge's Pythons, which are built against old C headers and lack many optional names."""

import json
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from importlib import metadata
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement

from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.paths import get_cache_dir
from testbed.record.run_dir import RunDir, find_run_dirs
from testbed.record.tables import read_rows

ROOT = Path(__file__).parents[2]
CONDA = shutil.which("micromamba") or shutil.which("mamba") or shutil.which("conda")
USER_ID = 1000 if os.geteuid() == 0 else os.geteuid()
ALGORITHMS = {"nbsync", "netmax", "fedavg", "adpsgd", "ssgd"}

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(not CONDA, reason="needs micromamba, mamba or conda")]


@pytest.fixture(scope="module")
def workdir() -> Iterator[Path]:
    """A directory that other users can enter, unlike those of pytest."""
    with tempfile.TemporaryDirectory(prefix="conda-") as directory:
        os.chmod(directory, 0o755)
        yield Path(directory)


def run(*command: object, **options) -> str:
    arguments = list(map(str, command))
    result = subprocess.run(arguments, capture_output=True, text=True, timeout=1200, check=False, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def install_python(workdir: Path, version: str) -> Path:
    prefix = workdir / version
    if not prefix.exists():
        options = ["--override-channels", "-c", "conda-forge"]
        if Path(CONDA).name == "micromamba":  # do not compile pip, or read the channel's index for each version
            options += ["--no-pyc", "--repodata-ttl=3600"]
        run(CONDA, "create", "-qy", "-p", prefix, *options, f"python={version}")
    return prefix / "bin" / "python"


def find_missing_names(python: Path | str, *directories: Path | str) -> list[list]:
    return json.loads(run(python, "-I", Path(__file__).with_name("optional_names.py"), *directories, cwd=ROOT))


def test_scan_finds_each_kind_of_use(tmp_path):
    source = "import os as system\nfrom socket import A, AF_INET\nsystem.b, system.getpid\nhasattr(system, 'c')\n"
    (tmp_path / "module.py").write_text(source)
    missing = {(line, name) for _, line, name in find_missing_names(sys.executable, tmp_path)}
    assert missing == {(2, "socket.A"), (3, "os.b"), (4, "os.c")}


def test_source_uses_only_defined_names(workdir):
    python = install_python(workdir, sysconfig.get_python_version())
    assert find_missing_names(python, "testbed", "algorithms", "topologies", "experiments") == []


def link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # another file system
        shutil.copy2(source, target)


def copy_tracked_files(clone: Path) -> None:
    for name in run("git", "ls-files", "-z", cwd=ROOT).split("\0")[:-1]:
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileNotFoundError):  # deleted in the working tree
            shutil.copy2(ROOT / name, clone / name)


def find_dependencies(project: str) -> set[str]:
    """Return the distributions that a project requires without its extras, directly or indirectly."""
    found = set()
    pending = [project]
    while pending:
        for requirement in map(Requirement, metadata.requires(pending.pop()) or []):
            applies = requirement.marker is None or requirement.marker.evaluate({"extra": ""})
            if applies and requirement.name not in found:
                found.add(requirement.name)
                pending.append(requirement.name)
    return found


def link_dependencies(directory: Path) -> None:
    """Fill a directory with the testbed's installed dependencies, except for setuptools."""
    site_packages = Path(sysconfig.get_path("purelib"))
    dependencies = find_dependencies("wan-testbed") - {"setuptools"}
    required = {file.parts[0] for name in dependencies for file in metadata.files(name)} - {"__pycache__"}
    names = [path.name for path in site_packages.iterdir() if path.name not in required]
    shutil.copytree(
        site_packages,
        directory,
        ignore=lambda parent, _: names if Path(parent) == site_packages else [],
        copy_function=link_or_copy,
    )


def write_short_experiment(file: Path) -> None:
    experiment = yaml.safe_load((ROOT / "experiments" / "default.yaml").read_text())
    experiment["algorithms"] = [entry for entry in experiment["algorithms"] if set(entry) <= ALGORITHMS]
    experiment["seeds"] = [1]
    experiment["horizon"]["time"] = "30 s"
    file.write_text(yaml.safe_dump(experiment))


def test_default_experiment_runs_as_an_ordinary_user(workdir):
    """Use the minor version of the running Python, so that its installed packages can replace the downloads."""
    kernel = find_kernel()
    if kernel is None:
        pytest.skip("the guest kernel is not built: make setup")
    version = sysconfig.get_python_version()
    python = install_python(workdir, version)
    home = workdir / "home"
    clone = home / "clone"
    copy_tracked_files(clone)
    write_short_experiment(clone / "short.yaml")
    shutil.copy(kernel, home / "linux")
    with suppress(FileNotFoundError):  # the dataset may be installed system-wide
        shutil.copytree(get_cache_dir() / "data/fashion-mnist", home / ".cache/wan-testbed/data/fashion-mnist")
    run("chown", "-R", USER_ID, home)
    packages = workdir / "packages"
    link_dependencies(packages)

    inherited = ("XDG_", "PYTHON", "MAKE", "MFLAGS", "TESTBED_", "MPL", "VIRTUAL_ENV", "TMPDIR")
    env = {name: value for name, value in os.environ.items() if not name.startswith(inherited)}
    env |= {"HOME": str(home), "PATH": os.defpath, "TESTBED_KERNEL": str(home / "linux"), "TESTBED_EXTRAS": ""}
    user = {"user": USER_ID, "group": USER_ID, "extra_groups": []} if os.geteuid() == 0 else {}
    run("make", "environment", f"PYTHON={python}", cwd=clone, env={**env, "PYTHONPATH": str(packages)}, **user)
    site_packages = clone / ".venv" / "lib" / f"python{version}" / "site-packages"
    for package in packages.iterdir():
        if not (site_packages / package.name).exists():
            package.rename(site_packages / package.name)
    run("make", "run-experiment", f"PYTHON={python}", "EXPERIMENT=short.yaml", cwd=clone, env=env, **user)

    assert (clone / ".venv/bin/python").resolve() == python.resolve()
    conda_version = run(python, "--version").split()[1]
    paths = list(find_run_dirs(clone / "results" / "short"))
    assert sorted(path.parent.name for path in paths) == sorted(ALGORITHMS)
    for path in paths:
        assert RunDir(path).is_intact, RunDir(path).error_message
        assert (path / "DONE").stat().st_uid == USER_ID
        spec = yaml.safe_load((path / "spec.yaml").read_text())
        assert spec["engine"] == "virtual"
        assert spec["container"]["image"] == ""  # assembled from the installed environment
        environment = json.loads((path / "env.json").read_text())
        assert environment["python"] == conda_version
        assert environment["kernel"]["path"] == str(home / "linux")
        accuracies = [row["accuracy"] for row in read_rows(RunDir(path).table_path("metrics"))]
        assert max(accuracies) > 0.2  # twice the accuracy of guessing
