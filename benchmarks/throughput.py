"""Measure emulated traffic per CPU second of the guest, for bare TCP and for FedAvg with large payloads.

    python benchmarks/throughput.py [CASE ...]

tcp          transfers of 20 MB over 1 Gbit/s and 10 ms, as in `testbed doctor`
aws10        three rounds with the ResNet-18 payload on aws10
400MB, 4GB   one round with that payload between eight sites at 10 Gbit/s and 100 ms
"""

import argparse
import json
import os
import tempfile
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from guest_cpu import POLL_INTERVAL, CpuMeter, measure_run

from testbed.engines.virtual import bulk_transfer
from testbed.engines.virtual.guest import Guest
from testbed.engines.virtual.kernel.build import ensure_kernel
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan_network
from testbed.record import load
from testbed.spec.serialisation import serialise

TCP_BYTES, TCP_TIMEOUT = 3_000_000_000, 300.0
FAST_LINKS = {"bandwidth": "10 Gbit/s", "rtt": "100 ms"}
EIGHT_SITES = {
    "preset": "star",
    "workers": 8,
    "links": FAST_LINKS,
    "lan": {"bandwidth": "100 Gbit/s", "delay": "50 us"},
}
CASES = {"aws10": ("aws10", "resnet18", 3), "400MB": (EIGHT_SITES, "400 MB", 1), "4GB": (EIGHT_SITES, "4 GB", 1)}
"""Network, payload and number of rounds."""


def measure_tcp() -> float:
    """Return the bytes per CPU second of bare TCP transfers."""
    channel = Channel(rate=1e9, delay=0.005)
    sites = (Site("a", ("h1",)), Site("b", ("h2",)))
    plan = plan_network(Network("speed", sites, (Link("a", "b", channel, channel),), ("h1", "h2")), Tcp())
    with closing(Guest("speed", ensure_kernel(), core=min(os.sched_getaffinity(0)))) as guest:
        arguments = [json.dumps(serialise(plan))]
        guest.boot(
            "script", {"results": str(guest.workdir), "script": bulk_transfer.__file__, "arguments": arguments}, 1
        )
        meter, deadline = CpuMeter(guest.pid), time.monotonic() + TCP_TIMEOUT
        samples: list[tuple[int, float]] = []
        while not samples or samples[-1][0] < TCP_BYTES:
            time.sleep(POLL_INTERVAL)
            if time.monotonic() > deadline:
                raise SystemExit(f"timed out: {guest.tail()}")
            samples += [(report.get("bytes", 0), meter.read()) for report in guest.read_status()[-1:]]
    return (samples[-1][0] - samples[0][0]) / (samples[-1][1] - samples[0][1])


def build_experiment(network: Any, payload: str, rounds: int) -> dict[str, Any]:
    """Return a FedAvg experiment with a tiny model that is padded to `payload`."""
    return {
        "network": network,
        "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.2, "payload": payload},
        "compute": {"step": "200 ms"},
        "algorithms": ["fedavg"],
        "fair": False,  # the first round transfers the model in both directions
        "seeds": [1],
        "fidelity": {"flows": 1},
        "horizon": {"rounds": rounds, "time": "2 h", "evaluate_every": "2 h", "target": "99%"},
        "engine": "virtual",
    }


def main() -> None:
    """Print one row per case."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", metavar="CASE", help="default: tcp aws10")
    names = parser.parse_args().cases or ["tcp", "aws10"]
    if unknown := set(names) - {"tcp", *CASES}:
        parser.error(f"unknown case {unknown.pop()}; choose from tcp, {', '.join(CASES)}")
    print(f"{'case':8}{'MB per CPU s':>14}{'CPU (s)':>10}{'memory (GB)':>13}{'last arrival (s)':>18}")
    for name in names:
        if name == "tcp":
            print(f"{name:8}{measure_tcp() / 1e6:14.0f}", flush=True)
            continue
        with tempfile.TemporaryDirectory() as work_dir:
            cost = measure_run(build_experiment(*CASES[name]), Path(work_dir))
            messages = load(cost.results).messages
        rate, end = messages["bytes"].sum() / cost.cpu / 1e6, messages["arrived"].max()
        print(f"{name:8}{rate:14.0f}{cost.cpu:10.2f}{cost.memory / 1e9:13.2f}{end:18.4f}", flush=True)


if __name__ == "__main__":
    main()
