"""Train a 45 MB model with the hosts engine, under torchrun and over TLS, in three shaped network namespaces.

    python benchmarks/real_hosts.py [algorithms] [memory] [throughput] [spread]

`algorithms` runs the five algorithms, and compares losses with the simulator's. `memory` compares the peak memory of
rank 0 for 4 and 40 evaluations. `throughput` compares TLS with clear text, and searches a capture of each. These run in
real time, so use an idle machine with 8 GB of free memory and of disk. The exit code is 1 if one misses its target.

`spread` uses a small model in virtual time. It compares single runs with emulated ones on links that lose packets.
"""

import os
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median

import torch

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from tests.support.cli import run_without_report
from tests.support.host_lab import TIMEOUT, Lab, wait_until
from tests.support.host_results import count_steps, read_fidelity, read_table
from tests.virtual.test_hosts import FIVE, NON_IID, WAN, run_both

MODEL = """\
from torch import nn

def build():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 3300), nn.ReLU(), nn.Linear(3300, 3300), nn.Linear(3300, 10))
"""
EXPERIMENT = """\
network:
  server: server
  sites: {{a: {{hosts: [server]}}, b: {{hosts: [w1]}}, c: {{hosts: [w2]}}, hub: {{}}}}
  links:
    - {{between: [a, hub], bandwidth: {rate} Mbit/s, rtt: 0.1 ms, queue: 50 ms}}
    - {{between: [b, hub], bandwidth: {rate} Mbit/s, rtt: 0.1 ms, queue: 50 ms}}
    - {{between: [c, hub], bandwidth: {rate} Mbit/s, rtt: 0.1 ms, queue: 50 ms}}
workload: {{data: digits, model: ./model.py:build, batch_size: 32, lr: 0.02, save_model: true}}
compute: {{step: 1 s}}
algorithms: [{algorithms}]
horizon: {{{horizon}, target: 50%}}
"""
CAPTURE = """\
import socket
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
sock.bind(("eth0", 0))
with open("capture", "wb", buffering=0) as file:
    while True:
        file.write(sock.recv(1 << 17))
"""


@contextmanager
def open_lab(rate: int, algorithms: str, horizon: str) -> Iterator[Lab]:
    """Create a server and two workers, each with a link of `rate` Mbit/s."""
    files = {"x.yaml": EXPERIMENT.format(rate=rate, algorithms=algorithms, horizon=horizon), "model.py": MODEL}
    with tempfile.TemporaryDirectory() as root, Lab(Path(root), 3, files) as lab:
        shaper = f"root tbf rate {rate}mbit burst {rate}kb latency 50ms"
        for rank in range(lab.size):
            lab.configure(f"tc qdisc add dev p{rank} {shaper}")
            lab.configure(f"tc -n h{rank} qdisc add dev eth0 {shaper}")
        yield lab


def train(lab: Lab, uses_tls: bool = True) -> tuple[float, float]:
    """Run the experiment. Return the peak MB of the command of rank 0, and of all processes on its machine."""
    environment = lab.create_certificates() if uses_tls else {}
    commands = lab.torchrun("x.yaml", **environment)
    own = total = 0.0
    deadline = time.monotonic() + 3 * TIMEOUT
    while commands[0].process.poll() is None and time.monotonic() < deadline:
        processes = lab.list_processes(0)
        ranks = [pid for pid, line in processes.items() if "x.yaml" in line and "torch.distributed" not in line]
        if ranks:
            own = max(own, read_memory(ranks[0], "VmHWM"))
        total = max(total, sum(read_memory(pid, "VmRSS") for pid in processes))
        time.sleep(0.25)
    if any(command.wait() for command in commands):
        sys.exit(commands[0].output)
    return own, total


def read_memory(pid: int, key: str) -> float:
    with suppress(OSError):
        if match := re.search(rf"{key}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
            return int(match[1]) * 1024 / 1e6
    return 0.0


def get_run(lab: Lab, label: str, engine: str = "hosts") -> Path:
    return lab.get_project(0) / f"results/x-{engine}" / label / "seed=1"


def compare_algorithms() -> bool:
    checks = []
    with open_lab(500, "ssgd, {fedavg: {local_steps: 2}}, nbsync, netmax, adpsgd", "time: 25 s") as lab:
        train(lab)
        run_without_report(lab.get_project(0), "x.yaml", "--engine", "sim", "--jobs", "1", "--only", "ssgd,fedavg")
        for label in ("ssgd", "fedavg", "nbsync", "netmax", "adpsgd"):
            run = get_run(lab, label)
            rows = read_table(run, "metrics")
            text = f"{label}: {count_steps(run)} steps, loss {rows[0]['loss']:.2f} to {rows[-1]['loss']:.2f}"
            checks.append(rows[-1]["loss"] < rows[0]["loss"])
            if label in ("ssgd", "fedavg"):
                simulated = {row["version"]: row["loss"] for row in read_table(get_run(lab, label, "sim"), "metrics")}
                equal = [row["loss"] == simulated[row["version"]] for row in rows if row["version"] in simulated]
                text += f", equal to the simulator's in {sum(equal)} of {len(equal)} evaluations"
                checks.append(len(equal) > 2 and all(equal))
            print(text, *read_fidelity(run)["degraded"], sep="; ")
    return all(checks)


def compare_memory() -> bool:
    peaks = []
    for count in (4, 40):
        with open_lab(1000, "adpsgd", f"time: 20 s, evaluate_every: {20 / count} s") as lab:
            own, total = train(lab)
        print(f"{count} evaluations: {own:.0f} MB in the command of rank 0, and {total:.0f} MB in all its processes")
        peaks.append((own, total))
    return all(many <= 1.5 * few for few, many in zip(*peaks, strict=True))


def measure_goodput(run: Path) -> float:
    """Return the median Mbit/s at which the server has sent a model to both workers."""
    rows = [row for row in read_table(run, "messages") if row["source"] == "server" and row["bytes"] > 1e6]
    rates = []
    for version in {row["version"] for row in rows}:
        pair = [row for row in rows if row["version"] == version and row["arrived"]]
        if len(pair) == 2:
            seconds = max(row["arrived"] for row in pair) - min(row["sent"] for row in pair)
            rates.append(8 * sum(row["bytes"] for row in pair) / seconds / 1e6)
    return median(rates)


def compare_throughput() -> bool:
    rates = {}
    readable = {}
    for name in ("clear text", "TLS"):
        with open_lab(100, "ssgd", "time: 45 s") as lab:
            path = lab.get_project(1) / "capture"
            lab.start(1, [sys.executable, "-c", CAPTURE])
            wait_until(path.exists, "the capture has begun")
            train(lab, name == "TLS")
            run = get_run(lab, "ssgd")
            rates[name] = measure_goodput(run)
            weights = torch.load(run / "final_model.pt")["3.weight"].numpy()
            capture = path.read_bytes()
        samples = sum(row[:4].tobytes() in capture for row in weights[::330])
        readable[name] = [capture.count(b'{"kind":'), capture.count(b'"bulk":'), samples]
        found = "{} control messages, {} greetings of nodes and {} of 10 samples of the weights".format(*readable[name])
        print(f"{name}: {rates[name]:.1f} Mbit/s; {len(capture) / 1e6:.0f} MB captured, with {found}")
    return rates["TLS"] >= 0.95 * rates["clear text"] and all(readable["clear text"]) and not any(readable["TLS"])


def measure_spread() -> bool:
    settings = f"workload: {{{NON_IID}}}\nseeds: 1..3\nhorizon: {{time: 20 s, evaluate_every: 0.5 s, target: 80%}}\n"
    with tempfile.TemporaryDirectory() as root:
        real, emulated, _ = run_both(Path(root), WAN.replace("100 ms", "100 ms, loss: 0.5%"), FIVE + settings)
        runs = [run.relative_to(real) for run in real.glob("*/seed=*")]
        errors = [abs(count_steps(real / run) / count_steps(emulated / run) - 1) for run in runs]
    print(f"the steps of {len(runs)} runs differ by a median of {median(errors):.1%}, and at most {max(errors):.1%}")
    return True


PARTS = {
    "algorithms": compare_algorithms,
    "memory": compare_memory,
    "throughput": compare_throughput,
    "spread": measure_spread,
}


def main() -> None:
    names = sys.argv[1:] or list(PARTS)
    if not set(names) <= set(PARTS):
        sys.exit(__doc__)
    outcomes = []
    for name in names:
        outcomes.append(PARTS[name]())
        print(f"{name}: {'done' if outcomes[-1] else 'FAILED'}, at a load of {os.getloadavg()[0]:.1f}", flush=True)
    sys.exit(not all(outcomes))


if __name__ == "__main__":
    main()
