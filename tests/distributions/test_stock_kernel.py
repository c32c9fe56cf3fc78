"""Tests of the live engine on Debian's stock kernel, without root and with netem, a link event and a tunnel module."""

import json
import os
import platform
import shlex
import sys
import sysconfig
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.paths import ALGORITHMS, PACKAGE
from testbed.spec.serialisation import serialise
from testbed.system.downloads.debian import list_configured_suites
from tests.distributions import qemu
from tests.support.loading import read_single

JOB = Path(__file__).with_name("stock_job.py")
EXPERIMENT = """
network:
  preset: star
  workers: 2
  links: [{bandwidth: 10 Mbit/s, rtt: 30 ms, queue: 200 kB}, {bandwidth: 5 Mbit/s, rtt: 80 ms, queue: 200 kB}]
  tcp: {slow_start_after_idle: false}
  events: [{at: 4 s, site: site2, slowdown: 2}]
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.3, payload: 120 kB}
compute: {step: 150 ms}
algorithms: [ssgd]
horizon: {time: 8 s, evaluate_every: 1 s, target: 60%}
"""
EVENT_TIME = 4
PAYLOAD_BITS = 8 * 120_000
RTTS = {"w1": 0.030, "w2": 0.080}
BANDWIDTHS = {"w1": 10e6, "w2": 5e6}
TCP_EFFICIENCY = 1448 / 1514  # the payload of a full Ethernet frame with TCP timestamps
UNUSED_STDLIB = {"site-packages", "dist-packages", "test", "idlelib", "tkinter", "ensurepip", "lib2to3", "pydoc_data"}

pytestmark = [
    pytest.mark.timeout(1800),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="the virtual machine runs this machine's x86-64 Python"),
    pytest.mark.skipif(bool(qemu.find_missing_tools()), reason="needs QEMU: testbed/setup/packages.sh qemu"),
    pytest.mark.skipif(not list_configured_suites(), reason="no Debian mirror"),
]


def list_files(directory: Path) -> Iterator[Path]:
    for parent, directories, names in os.walk(directory):
        directories[:] = [name for name in directories if name not in UNUSED_STDLIB and not name.startswith("config-")]
        yield from filter(Path.is_file, (Path(parent, name) for name in names))


def list_lazily_loaded_files() -> Iterator[Path]:
    """Yield the files that only the child processes of a run may open."""
    numpy = Path(find_spec("numpy").origin).parent
    for directory in (PACKAGE, ALGORITHMS, Path(sysconfig.get_path("stdlib")), numpy / "random"):
        yield from list_files(directory)
    sklearn = Path(find_spec("sklearn").origin)
    yield sklearn
    yield sklearn.parent / "datasets" / "data" / "digits.csv.gz"


def write_run(workdir: Path, engine: str) -> Path:
    (workdir / "stock.yaml").write_text(EXPERIMENT)
    (run,) = read_single(workdir / "stock.yaml", engine)[1]
    file = workdir / f"{engine}.json"
    file.write_text(json.dumps(serialise(run)))
    return file


@pytest.fixture(scope="module")
def results(tmp_path_factory) -> dict[str, Path]:
    """The directories of the same run on the live and the virtual engine."""
    if find_kernel() is None:
        pytest.skip("the guest kernel is not built: make setup")
    workdir = tmp_path_factory.mktemp("stock")
    stub = workdir / "torch.py"  # the model uses NumPy, and PyTorch would take minutes to import
    stub.write_text("def set_num_threads(num_threads):\n    pass\n")
    env = {**os.environ, "PYTHONPATH": f"{workdir}:{PACKAGE.parent}", "PYTHONDONTWRITEBYTECODE": ""}
    file_list = workdir / "files.json"
    qemu.run(sys.executable, JOB, write_run(workdir, "virtual"), workdir / "virtual", file_list, env=env)

    python = Path(sys.executable).resolve()
    run_json = write_run(workdir, "live")
    files = [python, JOB, stub, run_json, *map(Path, json.loads(file_list.read_text())), *list_lazily_loaded_files()]
    python_path = f"PYTHONPATH={env['PYTHONPATH']}:{sysconfig.get_path('purelib')}"
    command = shlex.join(map(str, ["env", "HOME=/tmp/home", python_path, python, JOB, run_json, "/out/live"]))
    job = f"""
        chmod 1777 /tmp
        /tools/modprobe ipip
        /tools/unshare --net ip link >/out/interfaces
        /tools/setpriv --reuid 1000 --regid 1000 --clear-groups {command}
    """
    return {"live": qemu.run_job(job, files, workdir) / "live", "virtual": workdir / "virtual"}


def test_network_matches_the_configuration(results):
    assert "tunl0" in (results["live"].parent / "interfaces").read_text()  # it stays down in every namespace
    fidelity = json.loads((results["live"] / "fidelity.json").read_text())
    assert fidelity["degraded"] == []
    assert len(fidelity["round_trips"]) == 6
    for path in fidelity["round_trips"]:
        expected = RTTS.get(path["source"], 0) + RTTS.get(path["target"], 0)
        assert path["measured"] == pytest.approx(expected, abs=0.001)
    assert fidelity["goodputs"]
    for flow in fidelity["goodputs"]:
        bandwidth = min(BANDWIDTHS[host] for host in (flow["source"], flow["target"]) if host != "server")
        assert flow["measured"] == pytest.approx(bandwidth * TCP_EFFICIENCY, rel=0.05)


def test_training_matches_the_virtual_engine(results):
    live = pd.read_parquet(results["live"] / "metrics.parquet")
    virtual = pd.read_parquet(results["virtual"] / "metrics.parquet")
    both = live.merge(virtual, on=["node", "version"], suffixes=("_live", "_virtual"))
    assert both.version.nunique() >= 5
    assert both.loss_live.tolist() == pytest.approx(both.loss_virtual.tolist(), rel=1e-4)
    assert abs(live.version.max() - virtual.version.max()) <= 1


def test_event_halves_the_bandwidth(results):
    messages = pd.read_parquet(results["live"] / "messages.parquet")
    uploads = messages[(messages.source == "w2") & (messages.bytes >= PAYLOAD_BITS / 8)]
    durations = uploads.arrived - uploads.sent
    serialisation = PAYLOAD_BITS / (BANDWIDTHS["w2"] * TCP_EFFICIENCY)
    latency = RTTS["w2"] / 2
    assert durations[uploads.arrived < EVENT_TIME].median() == pytest.approx(latency + serialisation, rel=0.1)
    assert durations[uploads.sent > EVENT_TIME].median() == pytest.approx(latency + 2 * serialisation, rel=0.1)
