"""Generated networks, which are measured through ssh in a guest and then compared with their measured files."""

import json
import subprocess
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from random import Random
from typing import Any

import yaml

from testbed.network.planner import plan_network
from testbed.record.tables import read_rows
from testbed.spec.horizon import Horizon
from testbed.spec.network.topology import load_topology
from testbed.spec.run import AlgorithmConfig, Compute, FidelityConfig, RunSpec, Workload
from testbed.spec.serialisation import serialise
from testbed.tools.measure.records import load_measurements
from testbed.tools.measure.temporary_run import run_in_temp_dir
from tests.support.cli import run_cli
from tests.support.guest import SCRIPTS, boot
from tests.support.timeout import TIMEOUT

KINDS = (
    "asymmetric access",
    "asymmetric mesh",
    "shared uplink",
    "connection cap",
    "stock buffers",
    "host limits",
    "random loss",
    "shared uplink",
    "shallow queues",
    "bbr",
)
ALGORITHMS = ("fedavg", "allreduce")
NUM_ROUNDS = 5
HOSTS = ("ada", "bob", "cat", "dan")


@dataclass(frozen=True)
class TrueNetwork:
    kind: str
    keys: dict[str, Any]
    model_size: int


def generate_network(seed: int) -> TrueNetwork:
    """Return a network of two to four hosts, all of which train. The first is also the server."""
    rng = Random(seed)
    kind = KINDS[seed % len(KINDS)]

    def draw(limits: tuple[float, float], unit: str) -> str:
        low, high = limits
        return f"{low * (high / low) ** rng.random():.3g} {unit}"

    def link(a: str, b: str, forward: Any, backward: Any, rtt: Any) -> dict[str, Any]:
        return {
            "between": [a, b],
            "rtt": draw(rtt, "ms"),
            "forward": {"bandwidth": draw(forward, "Mbit/s")},
            "backward": {"bandwidth": draw(backward, "Mbit/s")},
        }

    hosts = list(HOSTS[:3])
    sites: dict[str, Any] = {site: {"hosts": [host]} for site, host in zip("abc", hosts, strict=True)}
    keys: dict[str, Any] = {"tcp": {"buffer": "default"}}
    model_size = 5_000_000
    if kind in ("asymmetric access", "bbr"):
        if kind == "bbr":
            keys["tcp"]["congestion"] = "bbr"
        links = [link(site, "core", (4, 12), (10, 40), (10, 80)) for site in sites]
        sites["core"] = {}
    elif kind == "asymmetric mesh":
        links = [link(a, b, (4, 25), (4, 25), (20, 160)) for a, b in combinations(sites, 2)]
        keys["tcp"] = {"buffer": "16 MB", "slow_start_after_idle": False}
    elif kind == "shared uplink":
        hosts = list(HOSTS)
        sites["c"] = {"hosts": hosts[2:], "lan": {"bandwidth": "30 Mbit/s", "delay": "100 us"}}
        links = [link(site, "core", (8, 20), (8, 20), (10, 80)) for site in "ab"]
        links.append(link("c", "core", (3, 8), (6, 16), (10, 80)))
        sites["core"] = {}
    elif kind == "connection cap":
        links = [link(a, b, (12, 30), (12, 30), (20, 160)) for a, b in combinations(sites, 2)]
        keys["connection_bandwidth"] = draw((2, 6), "Mbit/s")
    elif kind == "host limits":
        links = [link(a, b, (100, 200), (100, 200), (20, 160)) for a, b in combinations(sites, 2)]
        for site in sites.values():
            site["lan"] = {"bandwidth": draw((5, 20), "Mbit/s")}
    elif kind == "random loss":
        links = [link(a, b, (6, 12), (6, 12), (30, 80)) for a, b in combinations(sites, 2)]
        links[0]["loss"] = draw((0.3, 1), "%")
    elif kind == "shallow queues":
        links = [link(a, b, (6, 20), (6, 20), (80, 160)) | {"queue": "25 ms"} for a, b in combinations(sites, 2)]
    else:  # stock buffers, on a path so long that the window limits one stream
        links = [link("a", "b", (130, 180), (130, 180), (250, 300))]
        hosts.pop()
        del sites["c"]
        model_size = 50_000_000
    keys |= {"sites": sites, "links": links, "routes": "fewest-links", "server": hosts[0], "workers": hosts}
    return TrueNetwork(kind, keys, model_size)


def write_true_network(directory: Path, keys: dict[str, Any]) -> str:
    """Write `true.yaml` and its plan, and return the path of the plan."""
    path = directory / "true.yaml"
    path.write_text(yaml.safe_dump(keys, sort_keys=False))
    topology = load_topology(path)
    plan = directory / "plan.json"
    plan.write_text(json.dumps(serialise(plan_network(topology.network, topology.tcp))))
    return str(plan)


def try_survey(
    kernel: Path, directory: Path, network: TrueNetwork, duration: float, max_traffic: float, iperf3: Path | None = None
) -> Any:
    """Measure in a guest, and return the traffic and any error. `iperf3` is a directory for `write_iperf3`."""
    plan = write_true_network(directory, network.keys)
    arguments = [plan, directory / "measured.yaml", duration, network.model_size, max_traffic, iperf3 or ""]
    return boot(
        kernel, directory, SCRIPTS / "survey_hosts.py", *map(str, arguments), timeout=TIMEOUT, allow_polling=True
    )


def survey_network(
    kernel: Path, directory: Path, network: TrueNetwork, duration: float, max_traffic: float = 20e9
) -> Any:
    """Take the measurements in a guest, and leave them in `directory`."""
    outcome = try_survey(kernel, directory, network, duration, max_traffic)
    assert not outcome["error"], outcome
    assert outcome["sent"] <= max_traffic
    return outcome


def write_iperf3(directory: Path, script: str) -> Path:
    """Write a shell script that takes the place of iperf3 on the hosts, and return its directory."""
    directory.mkdir(exist_ok=True)
    (directory / "iperf3").write_text(f"#!/bin/sh\n{script}\n")
    for path in (directory, directory / "iperf3"):
        path.chmod(0o755)
    return directory


def finish_measurement(directory: Path, network: TrueNetwork) -> subprocess.CompletedProcess[str]:
    """Let the command write and check `measured.yaml`, which it cannot do inside a guest."""
    measurements = load_measurements(directory / "measured.measurements.json")
    hosts = [f"{name}={host.address}" for name, host in measurements.hosts.items()]
    # Without --yes, it cannot contact a host.
    result = run_cli(directory, "network", "measure", *hosts, "--model-size", f"{network.model_size} B")
    assert result.returncode == 0, result.stdout + result.stderr
    return result


def time_round(path: Path, algorithm: str, model_size: int) -> float:
    """Return the mean seconds per round on a network file, with almost no computation."""
    topology = load_topology(path)
    run = RunSpec(
        experiment="rounds",
        algorithm=AlgorithmConfig(algorithm, algorithm, {}),
        seed=1,
        network=topology.network,
        tcp=topology.tcp,
        workload=Workload("digits", "softmax", batch_size=32, lr=0.01, payload=model_size),
        compute=Compute(0.001),
        horizon=Horizon(3600, 3600, 0.999, rounds=NUM_ROUNDS),
        engine="virtual",
        fidelity=FidelityConfig(flows=0),
    )
    with run_in_temp_dir(run) as run_dir:
        last = max(read_rows(run_dir.table_path("metrics")), key=lambda row: row["time"])
    assert last["version"] == NUM_ROUNDS, last
    return float(last["time"]) / NUM_ROUNDS


def compare_round_times(directory: Path, network: TrueNetwork) -> dict[str, float]:
    """Return the relative error of each algorithm's round time on the measured file."""
    errors = {}
    for algorithm in ALGORITHMS:
        expected = time_round(directory / "true.yaml", algorithm, network.model_size)
        errors[algorithm] = time_round(directory / "measured.yaml", algorithm, network.model_size) / expected - 1
    return errors
