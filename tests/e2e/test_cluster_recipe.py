"""The manual's recipe for a Dask cluster works on the loopback interface, and admits only the holders of its key."""

import os
import re
import signal
import socket
import subprocess
from contextlib import suppress

import pytest
from distributed import Client, Security

from testbed.runner.cluster.private_dask import TemporaryKey
from tests.support.cli import VENV_PATH
from tests.support.edited_project import Project
from tests.support.orphans import ROOT
from tests.support.timeout import TIMEOUT


def test_recipe(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    section = (ROOT / "docs/clusters.md").read_text().partition("## Starting a cluster")[2]
    for placeholder, value in {"HOST": "127.0.0.1", "ADDRESS": "127.0.0.1", "8786": port, "FILE": "x.yaml"}.items():
        section = section.replace(placeholder, str(value))
    create, start, run = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[:3]
    project = Project(tmp_path, algorithms=["ssgd"])
    options = {"cwd": tmp_path, "env": os.environ | {"HOME": str(tmp_path), "PATH": VENV_PATH}}

    subprocess.run(["bash", "-ec", create], check=True, timeout=TIMEOUT, **options)
    cluster = subprocess.Popen(["bash", "-ec", f"{start}wait"], process_group=0, **options)
    try:
        wait = f"until (: < /dev/tcp/127.0.0.1/{port}) 2> /dev/null; do sleep 0.2; done\n"
        subprocess.run(["bash", "-ec", wait + run], check=True, timeout=TIMEOUT, **options)
        assert (project.root / "ssgd/seed=1/DONE").exists()

        stranger = TemporaryKey.create()
        trusted = str(tmp_path / "dask-key/cert.pem")  # the certificate is no secret
        other_key = Security(tls_ca_file=trusted, tls_client_key=stranger.key, tls_client_cert=stranger.certificate)
        for protocol, security in (("tcp", Security()), ("tls", other_key)):
            with pytest.raises(OSError):
                Client(f"{protocol}://127.0.0.1:{port}", security=security, timeout=3, set_as_default=False)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(cluster.pid, signal.SIGKILL)
        cluster.wait(TIMEOUT)
