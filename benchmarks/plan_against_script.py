"""Compare a plan's estimate for DDP with the step time of a timing-only DDP script on the same network.

    python benchmarks/plan_against_script.py [CASE ...] [--tuned]

The script's layers are square, unlike those that the plan assumes. The exit code is 1 if an error exceeds 25%.
"""

import argparse
import json
import re
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from testbed.analysis.measures.cost.ddp_estimate import estimate_ddp
from testbed.network.nccl import AWS_STREAMS, DEFAULT_BUCKET, DEFAULT_BUFFER
from tests.support.loading import read_single

TOLERANCE = 0.25
WIDTH = 4096
SCRIPT = f"""
import sys, torch
layers, bucket = map(int, sys.argv[1:])
torch.distributed.init_process_group("gloo")
torch.set_default_dtype(torch.bfloat16)
model = torch.nn.Sequential(*(torch.nn.Linear({WIDTH}, {WIDTH}, bias=False) for _ in range(layers)))
model = torch.nn.parallel.DistributedDataParallel(model, init_sync=False, bucket_cap_mb=bucket)
optimiser = torch.optim.SGD(model.parameters(), lr=0.1)
for _ in range(2):
    model(torch.randn(64, {WIDTH})).sum().backward()
    optimiser.step()
    optimiser.zero_grad()
torch.distributed.destroy_process_group()
"""
GUIDE = {"use": "aws13", "workers": {"virginia": 1, "frankfurt": 1, "tokyo": 1}}
STOCK = {"tcp": {"buffer": "default", "streams": AWS_STREAMS}}
EUROPE = {"use": "aws13", "bandwidth": "10 Gbit/s", "workers": {"london": 2, "frankfurt": 1, "ireland": 1}}
TWO_SITES = {
    "sites": {"east": {"hosts": ["w1"]}, "west": {"hosts": ["w2"]}},
    "links": [{"between": ["east", "west"], "bandwidth": "2 Gbit/s", "rtt": "70 ms"}],
    "tcp": {"buffer": "default"},
}
CASES: dict[str, tuple[dict[str, Any], int, int]] = {
    "guide-500M": (GUIDE | STOCK | {"bandwidth": "500 Mbit/s"}, 8, 60),
    "guide-2G": (GUIDE | STOCK | {"bandwidth": "2 Gbit/s"}, 8, 60),
    "guide-10G": (GUIDE | STOCK | {"bandwidth": "10 Gbit/s"}, 8, 60),
    "guide-500M-tuned-tcp": (GUIDE | {"bandwidth": "500 Mbit/s"}, 8, 60),
    "guide-2G-tuned-tcp": (GUIDE | {"bandwidth": "2 Gbit/s"}, 8, 60),
    "guide-10G-tuned-tcp": (GUIDE | {"bandwidth": "10 Gbit/s"}, 8, 60),
    "europe": (EUROPE | STOCK, 1, 20),
    "two-sites": (TWO_SITES, 2, 20),
}
"""The network, the devices per host and the number of layers."""


def compare(name: str, directory: Path, is_tuned: bool) -> float:
    """Print both step times of a case, and return the relative error of the plan."""
    network, devices, layers = CASES[name]
    plan = {
        "network": network,
        "workload": {"parameters": layers * WIDTH**2, "precision": "bf16"},
        "compute": {"step": "2 s", "devices": devices},
        "algorithms": ["allreduce"],
    }
    file = directory / "plan.yaml"
    file.write_text(json.dumps(plan))
    estimate = estimate_ddp(read_single(file)[1][0])
    planned, bucket, buffer = estimate.seconds, DEFAULT_BUCKET, DEFAULT_BUFFER
    if is_tuned:
        planned, bucket, buffer = estimate.tuned_seconds, estimate.bucket, estimate.buffer
        if estimate.needs_socket_buffers:
            plan["network"] = network | {"tcp": {"streams": network["tcp"].get("streams", 1)}}
            file.write_text(json.dumps(plan))

    (directory / "ddp.py").write_text(SCRIPT)
    options = ["--timing-only", "--env", f"NCCL_BUFFSIZE={buffer}"]
    program = [str(Path(sys.executable).with_name("torchrun")), "ddp.py", str(layers), str(bucket >> 20)]
    command = [sys.executable, "-m", "testbed", "exec", file.name, *options, "--", *program]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=1800, check=False)
    output = done.stdout + done.stderr
    match = re.search(r"Step time: ([\d.]+) s", output)
    if match is None:
        sys.exit(output)
    error = planned / float(match[1]) - 1
    print(f"{name}: plan {planned:.3g} s, script {match[1]} s ({error:+.0%})", flush=True)
    for warning in re.findall(r"warning: a step waits.*", output):
        print(f"  {warning}", flush=True)
    return error


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"default: all of {', '.join(CASES)}")
    parser.add_argument("--tuned", action="store_true", help="apply the settings that the plan recommends")
    args = parser.parse_args()
    if unknown := set(args.cases) - set(CASES):
        parser.error(f"unknown case {min(unknown)}; expected one of {', '.join(CASES)}")
    with TemporaryDirectory() as directory:
        errors = [compare(name, Path(directory), args.tuned) for name in args.cases or CASES]
    sys.exit(max(map(abs, errors)) > TOLERANCE)


if __name__ == "__main__":
    main()
