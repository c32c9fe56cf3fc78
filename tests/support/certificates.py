"""Certificates for the hosts engine, made with the command of its guide."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.support.timeout import TIMEOUT


def run_openssl(directory: Path, arguments: str) -> None:
    subprocess.run(["openssl", *arguments.split()], cwd=directory, check=True, capture_output=True, timeout=TIMEOUT)


def create_pair(directory: Path, rank: int) -> None:
    files = f"-keyout {rank}.key -out {rank}.crt"
    run_openssl(directory, f"req -x509 -newkey ed25519 -nodes -days 365 -subj /CN=testbed {files}")


def create_certificates(directories: Sequence[Path]) -> None:
    """Give the directory of each rank its own key and all certificates."""
    for rank, directory in enumerate(directories):
        directory.mkdir()
        create_pair(directory, rank)
    for rank, source in enumerate(directories):
        for target in set(directories) - {source}:
            shutil.copy(source / f"{rank}.crt", target)


def expire(directory: Path, rank: int, may_sign: bool) -> None:
    """Replace a certificate with one that expired on 2 January 2020."""
    (directory / "index").write_text("")
    settings = "database=index\nnew_certs_dir=.\nserial=serial\ndefault_md=default\npolicy=policy\nx509_extensions=v3"
    sections = f"[policy]\ncommonName=supplied\n[v3]\nbasicConstraints=CA:{str(may_sign).upper()}"
    (directory / "config").write_text(f"[own]\n{settings}\n{sections}\n")
    run_openssl(directory, f"req -new -key {rank}.key -subj /CN=testbed -out request")
    dates = "-startdate 20200101000000Z -enddate 20200102000000Z"
    files = f"-config config -name own -keyfile {rank}.key -in request -out {rank}.crt"
    run_openssl(directory, f"ca -batch -notext -selfsign -create_serial {dates} {files}")
