"""Tests of containerised live workers: resource limits, capabilities and cleanup."""

import dataclasses
import json
import threading
import time
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import algorithms
from testbed.analysis.comparison import summarise
from testbed.engines.live.cleanup import LABEL
from testbed.network.model import Channel, Link, Network, Site
from testbed.paths import EXPERIMENTS
from testbed.record import load
from testbed.spec.horizon import Horizon
from testbed.spec.metric import MetricConfig
from testbed.spec.run import AlgorithmConfig, Compute, Container, RunSpec, Workload
from tests.containers.daemon import Daemon
from tests.support.live_run import execute_run, make_run
from tests.support.loading import read_single

pytestmark = pytest.mark.serial

RATES = (20e6, 10e6, 5e6, 5e6)
"""Bandwidth of each worker's link, in bit/s."""
BUSY_MODEL = """
import time

import torch


class Busy(torch.nn.Linear):
    def forward(self, inputs):
        end = time.thread_time() + 0.004
        while time.thread_time() < end:
            pass
        return super().forward(inputs.flatten(1))


def build():
    return Busy(28 * 28, 10)
"""


@pytest.fixture(autouse=True)
def docker_host(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    """Point the engine at the test daemon."""
    if daemon.host:
        monkeypatch.setenv("DOCKER_HOST", daemon.host)


def make_container_run(image: str, **limits: Any) -> RunSpec:
    """Return a run with four containerised workers on heterogeneous links."""
    names = [f"w{number}" for number in range(1, 5)]
    sites = (Site("hub", ("server",)), *(Site(f"site-{name}", (name,)) for name in names))
    links = tuple(Link("hub", site.name, Channel(r), Channel(r)) for site, r in zip(sites[1:], RATES, strict=True))
    network = Network("star", sites, links, tuple(names), "server")
    container = Container(image, **limits)
    return make_run(network=network, compute=Compute(0.1, (1.0, 1.0, 2.0, 2.0)), container=container)


def require_torch(run: RunSpec) -> RunSpec:
    """Add a metric that needs PyTorch, so that the workers load it."""
    return dataclasses.replace(run, workload=dataclasses.replace(run.workload, metrics=(MetricConfig("f1"),)))


def inspect_workers(daemon: Daemon) -> list[dict[str, Any]]:
    """Return the `docker inspect` output of all worker containers."""
    ids = daemon.docker("ps", "--all", "--quiet", "--filter", f"label={LABEL}").stdout.split()
    output = daemon.docker("inspect", *ids).stdout if ids else "[]"
    return json.loads(output)


def test_workers_train_in_isolated_containers(daemon: Daemon, image: str, tmp_path: Path) -> None:
    seen: list[dict[str, Any]] = []
    module_paths: list[str] = []

    def observe() -> None:
        deadline = time.monotonic() + 180  # the evaluator loads first, at idle priority
        while len(seen) < 4 and time.monotonic() < deadline:
            seen[:] = [
                info for info in inspect_workers(daemon) if info["HostConfig"]["CpuQuota"]
            ]  # set once the network is built
            time.sleep(0.3)
        proc = daemon.docker("exec", seen[0]["Id"], "python", "-c", "import testbed; print(testbed.__file__)")
        module_paths.append(proc.stdout.strip())

    watcher = threading.Thread(target=observe)
    watcher.start()
    source = tmp_path / "mine.py"  # below /tmp, which containers mount over
    source.write_text((Path(algorithms.__file__).parent / "ssgd.py").read_text())
    run = require_torch(make_container_run(image, cpus=0.5, memory=1_000_000_000))
    folder = execute_run(tmp_path, dataclasses.replace(run, algorithm=AlgorithmConfig("mine", "mine", {}, str(source))))
    watcher.join()
    assert folder.done, folder.failure
    assert inspect_workers(daemon) == []
    assert len(seen) == 4
    assert module_paths == ["/run/testbed/project/testbed/__init__.py"]  # the mounted source, not the image's copy
    for info in seen:
        host = info["HostConfig"]
        assert host["CpuQuota"] / host["CpuPeriod"] == 0.5
        assert (host["NetworkMode"], host["Memory"]) == ("none", 1_000_000_000)
        assert not host["Privileged"] and host["CapDrop"] == ["ALL"] and set(host["CapAdd"] or []) <= {"NET_ADMIN"}
        assert set(host["SecurityOpt"]) == {"no-new-privileges", "label=disable"}
    flows = json.loads((folder.path / "fidelity.json").read_text())["goodputs"]
    assert {round(flow["expected"]) for flow in flows} == {round(rate * 1448 / 1514) for rate in RATES}
    for flow in flows:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=0.1)
    assert set(pd.read_parquet(folder.table_path("spans"))["node"]) == {"server", "w1", "w2", "w3", "w4"}


def test_enforces_cpu_quota(image: str, tmp_path: Path) -> None:
    """A gradient takes 4 ms of CPU time on any machine, so it takes 40 ms with 0.1 CPUs, instead of the modelled 10."""
    (tmp_path / "busy.py").write_text(BUSY_MODEL)
    workload = Workload("fashion-mnist", f"{tmp_path}/busy.py:build", batch_size=32, lr=0.05)
    run = dataclasses.replace(
        make_container_run(image, cpus=0.1), algorithm=AlgorithmConfig("fedavg", "fedavg", {"local_steps": 20}),
        compute=Compute(0.010, (1.0,) * 4), workload=workload,
        horizon=Horizon(time=12, evaluate_every=1, target=0.8),
    )  # fmt: skip
    folder = execute_run(tmp_path, run)
    assert folder.done, folder.failure
    fidelity = json.loads((folder.path / "fidelity.json").read_text())
    assert fidelity["punctuality"]["overtime"] > 1
    assert any("longer than modelled" in warning for warning in fidelity["degraded"])


def test_reports_out_of_memory_worker(daemon: Daemon, image: str, tmp_path: Path) -> None:
    folder = execute_run(tmp_path, require_torch(make_container_run(image, memory=60_000_000)))
    assert not folder.done
    assert "killed by SIGKILL, possibly out of memory" in (folder.failure or "")
    assert inspect_workers(daemon) == []


@pytest.mark.parametrize("algorithm", ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"])
def test_built_in_docker_experiment(daemon: Daemon, image: str, tmp_path: Path, algorithm: str) -> None:
    """Each worker has five of the ten classes, so reaching 80% requires communication."""
    _, runs = read_single(EXPERIMENTS / "docker.yaml")
    (run,) = (run for run in runs if run.algorithm.name == algorithm)
    folder = execute_run(tmp_path, run)
    assert folder.done, folder.failure
    assert json.loads((folder.path / "env.json").read_text())["image"]["name"] == image
    (result,) = summarise(load(folder.path.parents[1])).algorithms
    assert result.num_reached == (algorithm != "local")
    assert inspect_workers(daemon) == []
