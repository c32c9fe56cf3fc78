"""Workers of the live engine in containers: their limits, their rights, and that nothing of them stays."""

from __future__ import annotations

import dataclasses
import json
import threading
import time
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import algorithms
from testbed.analysis.measures.summary import summarise
from testbed.engines.live.containers import LABEL
from testbed.network.model import Channel, Link, Network, Site
from testbed.paths import EXPERIMENTS
from testbed.record import load
from testbed.runner.loading import read_single
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmChoice, Compute, Container, RunSpec, Workload
from tests.containers.daemon import Daemon
from tests.live.small import carry_out, small

RATES = (20e6, 10e6, 5e6, 5e6)
"""bit/s of the four workers' links."""


@pytest.fixture(autouse=True)
def this_daemon(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine asks the daemon of the tests."""
    if daemon.host:
        monkeypatch.setenv("DOCKER_HOST", daemon.host)


def four_workers(image: str, **limits: Any) -> RunSpec:
    """The small experiment with four workers in containers, behind unequal links."""
    names = [f"w{number}" for number in range(1, 5)]
    sites = (Site("hub", ("server",)), *(Site(f"site-{name}", (name,)) for name in names))
    links = tuple(Link("hub", site.name, Channel(r), Channel(r)) for site, r in zip(sites[1:], RATES, strict=True))
    network = Network("star", sites, links, tuple(names), "server")
    container = Container(image, **limits)
    return small(network=network, compute=Compute(0.1, (1.0, 1.0, 2.0, 2.0)), container=container)


def ours(daemon: Daemon) -> list[dict[str, Any]]:
    """Containers of workers, as the daemon describes them."""
    found = daemon.docker("ps", "--all", "--quiet", "--filter", f"label={LABEL}").stdout.split()
    said = daemon.docker("inspect", *found).stdout if found else "[]"
    return json.loads(said)


def test_four_workers_train_behind_links_of_their_own(daemon: Daemon, image: str, tmp_path: Path) -> None:
    seen: list[dict[str, Any]] = []
    code: list[str] = []

    def look() -> None:
        limit = time.monotonic() + 60
        while len(seen) < 4 and time.monotonic() < limit:
            seen[:] = [one for one in ours(daemon) if one["HostConfig"]["CpuQuota"]]  # once the network is there
            time.sleep(0.3)
        where = daemon.docker("exec", seen[0]["Id"], "python", "-c", "import testbed; print(testbed.__file__)")
        code.append(where.stdout.strip())

    watcher = threading.Thread(target=look)
    watcher.start()
    own = tmp_path / "mine.py"  # where containers have a /tmp of their own
    own.write_text((Path(algorithms.__file__).parent / "ssgd.py").read_text())
    run = four_workers(image, cpus=0.5, memory=1_000_000_000)
    done = carry_out(tmp_path, dataclasses.replace(run, algorithm=AlgorithmChoice("mine", "mine", {}, str(own))))
    watcher.join()
    assert done.done, done.failure
    assert ours(daemon) == []
    assert len(seen) == 4
    assert code == ["/run/testbed/project/testbed/__init__.py"]  # and not what the image was built with
    for one in seen:
        host = one["HostConfig"]
        assert host["CpuQuota"] / host["CpuPeriod"] == 0.5
        assert (host["NetworkMode"], host["Memory"]) == ("none", 1_000_000_000)
        assert not host["Privileged"] and host["CapDrop"] == ["ALL"] and set(host["CapAdd"] or []) <= {"NET_ADMIN"}
    flows = json.loads((done.path / "fidelity.json").read_text())["goodputs"]
    assert {round(flow["expected"]) for flow in flows} == {round(rate * 1448 / 1514) for rate in RATES}
    for flow in flows:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=0.1)
    assert set(pd.read_parquet(done.table("spans"))["node"]) == {"server", "w1", "w2", "w3", "w4"}


def test_a_worker_gets_no_more_than_its_share_of_a_processor(image: str, tmp_path: Path) -> None:
    """LeNet's gradient takes 3 ms or more, so twenty of them at least 600 ms with a tenth of a processor."""
    run = dataclasses.replace(
        four_workers(image, cpus=0.1), algorithm=AlgorithmChoice("fedavg", "fedavg", {"local_steps": 20}),
        compute=Compute(0.010, (1.0,) * 4), workload=Workload("fashion-mnist", "lenet", batch=32, lr=0.05),
        horizon=Horizon(time=12, evaluate_every=1, target=0.8),
    )  # fmt: skip
    done = carry_out(tmp_path, run)
    assert done.done, done.failure
    found = json.loads((done.path / "fidelity.json").read_text())
    assert found["punctuality"]["overtime"] > 1
    assert any("longer than modelled" in said for said in found["degraded"])


def test_a_worker_without_enough_memory_is_named(daemon: Daemon, image: str, tmp_path: Path) -> None:
    done = carry_out(tmp_path, four_workers(image, memory=60_000_000))
    assert not done.done
    assert "killed by SIGKILL: was it short of memory?" in (done.failure or "")
    assert ours(daemon) == []


@pytest.mark.parametrize("algorithm", ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"])
def test_the_shipped_docker_experiment(daemon: Daemon, image: str, tmp_path: Path, algorithm: str) -> None:
    """A worker holds five of the ten classes, so only communication gets its model to 80 %."""
    _, runs = read_single(EXPERIMENTS / "docker.yaml")
    (run,) = (run for run in runs if run.algorithm.name == algorithm)
    done = carry_out(tmp_path, run)
    assert done.done, done.failure
    assert json.loads((done.path / "env.json").read_text())["image"]["name"] == image
    (result,) = summarise(load(done.path.parents[1])).algorithms
    assert result.reached == (algorithm != "local")
    assert ours(daemon) == []
