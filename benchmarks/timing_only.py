"""Check timing-only mode against real tensors, against measurements of NCCL, and at 7B and 8B parameters.

    python benchmarks/timing_only.py real [ROW ...]
    python benchmarks/timing_only.py nccl
    python benchmarks/timing_only.py long-paths [--machines N] [--rtt MS] [--operation NAME ...]
    python benchmarks/timing_only.py 7b [--runs N]
    python benchmarks/timing_only.py 8b

`real` trains each row's model for ten steps in both modes. It has no row for FSDP2, because gloo's reduce-scatter sends
twice as much as NCCL's. The exit code is 1 if a result is out of tolerance.
"""

import argparse
import json
import re
import resource
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from statistics import fmean
from typing import Any

import psutil
from real_networks import DATA, NCCL_STREAMS, make_shaped_cluster

from testbed.engines.preflight import require_kernel
from testbed.engines.programs.prepare import prepare_programs
from testbed.engines.programs.supervisor import OutputLine, ProgramResult, run_programs
from testbed.engines.virtual.guest import GUEST_ENV
from testbed.runner.programs import read_programs

TRANSFORMER = Path(__file__).resolve().parents[1] / "experiments" / "timing" / "transformer.py"
MODEL_PARALLEL = Path(__file__).resolve().parent / "frameworks" / "model_parallel.py"
SMALL = "--steps 10 --vocabulary 8192 --batch-size 1 --length 8"
"""A tiny batch keeps real arithmetic cheap. Each row's throughput makes it take a substantial part of the step."""
ROWS = {
    "ddp-8": (8, "5 GFLOP/s", TRANSFORMER, f"ddp --width 512 --layers 1 {SMALL}"),
    "ddp-2": (2, "10 GFLOP/s", TRANSFORMER, f"ddp --width 1024 --layers 6 {SMALL} --vocabulary 11776"),
    "diloco-4": (4, "10 GFLOP/s", TRANSFORMER, f"diloco --inner-steps 5 --width 768 --layers 2 {SMALL}"),
    "pipeline-4": (4, "100 GFLOP/s", MODEL_PARALLEL, "pipeline"),
    "tensor-2": (2, "100 GFLOP/s", MODEL_PARALLEL, "tensor"),
}
"""Workers, their throughput, and the script with its arguments."""
KEEP_MEMORY = {name: value for name, value in GUEST_ENV.items() if name.startswith("MALLOC_")}
ALL_REDUCE = """
import sys, time, torch, torch.distributed as dist
dist.init_process_group("gloo")
tensor = torch.empty(int(sys.argv[1]) * 2**18)
for _ in range(4):
    dist.barrier()
    start = time.monotonic()
    dist.all_reduce(tensor)
    seconds = torch.tensor(time.monotonic() - start)
    dist.all_reduce(seconds, dist.ReduceOp.MAX)
    if dist.get_rank() == 0:
        print("seconds", seconds.item())
"""
SYNCHRONISE = """
import sys, time, torch, torch.distributed as dist
dist.init_process_group("gloo")

def all_reduce(tensor):
    for part in tensor.chunk(dist.get_world_size()):
        dist.all_reduce(part)

def reduce_broadcast(tensor):
    for collective in (dist.reduce, dist.broadcast):
        for part in tensor.chunk(dist.get_world_size()):
            collective(part, 0)

def sharded(tensor):  # the source's all-gather also sends directly
    for _ in range(2):
        dist.all_to_all_single(torch.empty_like(tensor), tensor)

for operation in map(globals().get, sys.argv[1:]):
    for mib in (256, 256, 1024):  # the first warms up
        dist.barrier()
        start = time.monotonic()
        operation(torch.empty(mib << 18))
        dist.barrier()
        if dist.get_rank() == 0:
            print(operation.__name__, time.monotonic() - start)
"""
FOUR_HOSTS = """
network:
  sites:
    a: {hosts: [w1, w2], lan: &lan {bandwidth: 100 Gbit/s, delay: 10 us}}
    b: {hosts: [w3, w4], lan: *lan}
  links: [{between: [a, b], bandwidth: 5 Gbit/s, rtt: 100 ms}]
  tcp: {slow_start_after_idle: false}
compute: {flops: 100 TFLOP/s, devices: 8}
"""
WITH_MEMORY = f"""
import resource, runpy, torch
runpy.run_path({str(TRANSFORMER)!r}, run_name="__main__")
print("peak", resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024)
"""


def execute(
    network: dict[str, Any], flops: str, source: str, arguments: str = "", timing_only: bool = True, **settings: Any
) -> tuple[ProgramResult, str]:
    """Run a script on every worker of a star network, and return the outcome and the output."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "train.py").write_text(source)
        program = {"run": f"{sys.executable} train.py {arguments}", "timing_only": timing_only, **settings}
        file = Path(directory, "experiment.yaml")
        sections = {"network": {"preset": "star", **network}, "compute": {"flops": flops}, "programs": [program]}
        file.write_text(json.dumps(sections | {"fidelity": {"memory": "8 GB"}}))
        run, (entry,) = read_programs(file)
        run, lines = replace(run, algorithm=entry), list[OutputLine]()
        programs = prepare_programs(entry.programs, run, directory)
        outcome = run_programs(require_kernel([run]), run, programs, directory, timeout=1800, on_line=lines.append)
    output = "\n".join(line.text for line in lines)
    if outcome.error or any(outcome.exit_codes.values()):
        sys.exit(f"{output}\n{outcome.error or outcome.exit_codes}")
    return outcome, output


def compare(name: str, value: float, reference: float, tolerance: float) -> bool:
    """Print a value next to its reference, and return whether it is within the relative tolerance."""
    print(f"{name}: {value:.4f} against {reference:.4f} ({value / reference - 1:+.2%})", flush=True)
    return abs(value / reference - 1) <= tolerance


def check_real(args: argparse.Namespace) -> bool:
    """Compare the bytes, the compute time and the step time with those of a run on real tensors."""
    results = []
    for name in args.rows or ROWS:
        workers, flops, script, arguments = ROWS[name]
        network, modes = make_shaped_cluster(workers, args.delay, args.bandwidth), []
        for timing_only in (True, False):
            env = {} if timing_only else KEEP_MEMORY
            outcome, output = execute(network, flops, script.read_text(), arguments, timing_only, env=env)
            sent = [host.sent_bytes or 0 for host in outcome.usage.values()]
            charged = sum(host.seconds for host in outcome.usage.values())
            modes.append([sum(sent) / 1e6, charged, float(re.findall(r"steps in ([\d.]+)", output)[0]) / 10])
        transfer = 8 * max(sent) / args.bandwidth / 1e6 / 10
        print(f"{name}, {re.findall(r'[0-9,]+ parameters', output)[0]}; a step's bytes take {transfer:.4f} s")
        results += map(
            compare, ("MB sent", "seconds charged", "seconds per step"), *modes, (0.02, 0.02, 0.1), strict=True
        )
    return all(results)


def check_nccl(_: argparse.Namespace) -> bool:
    """Compare the mean of three all-reduces, after one to warm up, with NCCL's, and then the all-reduces at 100 ms."""
    results = []
    for _operation, workers, delay, rate, mib, milliseconds in DATA["nccl"]:
        network = make_shaped_cluster(workers, delay, rate, NCCL_STREAMS)
        times = [*map(float, re.findall(r"seconds (\S+)", execute(network, "1 TFLOP/s", ALL_REDUCE, str(mib))[1]))]
        label = f"{mib} MiB, {workers} x {rate} Mbit/s, {2 * delay} ms"
        results.append(compare(label, fmean(times[1:]), milliseconds / 1e3, 0.1))
    for machines, delay, rate, operations in reversed(DATA["nccl_long_paths"]):
        if delay == 50:
            results += compare_synchronisations(machines, delay, rate, {"all_reduce": operations["all_reduce"]})
    return all(results)


def compare_synchronisations(machines: int, delay: int, rate: int, operations: dict[str, list[float]]) -> list[bool]:
    """Return whether each operation is within 20% of its measured seconds, for 256 and 1,024 MiB."""
    network = make_shaped_cluster(machines, delay, rate, NCCL_STREAMS)
    _, output = execute(network, "1 TFLOP/s", SYNCHRONISE, " ".join(operations))
    results = []
    for operation, measured in operations.items():
        _, *times = map(float, re.findall(rf"{operation} (\S+)", output))
        for mib, seconds, reference in zip((256, 1024), times, measured, strict=True):
            label = f"{operation}, {mib} MiB, {machines} x {rate} Mbit/s, {2 * delay} ms"
            results.append(compare(label, seconds, reference, 0.2))
    return results


def check_long_paths(args: argparse.Namespace) -> bool:
    """Print three ways to synchronise beside NCCL's times, which are too noisy for a tolerance."""
    for machines, delay, rate, operations in DATA["nccl_long_paths"]:
        if args.machines in (None, machines) and args.rtt in (None, 2 * delay):
            selected = {name: operations[name] for name in args.operation or operations}
            compare_synchronisations(machines, delay, rate, selected)
    return True


def check_7b(args: argparse.Namespace) -> bool:
    """Measure the memory and the CPU time of one DDP step on four workers, and check that it repeats on any date."""
    network, results = {"workers": 4, "links": {"bandwidth": "10 Gbit/s", "rtt": "20 ms"}}, []
    arguments = "ddp --steps 1 --width 4096 --layers 32"
    for year in range(2030, 2030 + args.runs):
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        outcome, output = execute(network, "150 TFLOP/s", WITH_MEMORY, arguments, date=f"{year}-01-01")
        cpu = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
        sent = sum(host.sent_bytes or 0 for host in outcome.usage.values()) / 1e9
        peak = max(map(int, re.findall(r"peak (\d+)", output))) / 1e9
        print(re.findall(r"[\d,]+ parameters", output)[0], outcome.timing, sep="\n")
        print(f"{peak:.3f} GB per rank; {cpu:.0f} CPU s for {sent:.1f} GB sent ({cpu / sent:.2f} per GB)", flush=True)
        results.append((outcome.timing, outcome.usage))
    repeats = all(result == results[0] for result in results)
    if results[1:]:
        print("the runs are identical" if repeats else "the runs differ")
    return repeats and peak < 1


def check_8b(_: argparse.Namespace) -> bool:
    """Measure the CPU time of HSDP steps on four hosts of eight GPUs. The first also fills PyTorch's caches."""
    programs = Path(sys.executable).parent
    command = [programs / "testbed", "exec", "net.yaml", "--timing-only", "--", programs / "torchrun", TRANSFORMER]
    arguments = ["hsdp", "--shards=8", "--width=4096", "--layers=38", "--batch-size=1", "--steps=2", "--progress"]
    totals = []
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "net.yaml").write_text(FOUR_HOSTS)
        with psutil.Popen(
            [*map(str, command), *arguments], cwd=directory, stdout=subprocess.PIPE, text=True
        ) as process:
            for line in process.stdout:
                print(line, end="", flush=True)
                if "completed steps" in line:
                    family = [process, *process.children(recursive=True)]
                    totals.append(sum(sum(member.cpu_times()[:4]) for member in family))
                    print(f"{totals[-1]:.0f} CPU s so far", flush=True)
    if len(totals) < 3:
        return False
    first = totals[1] - totals[0]
    second = totals[2] - totals[1]
    peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * 1024 / 1e9
    print(f"CPU s: {totals[0]:.0f} to start, {first:.0f} for step 1, {second:.0f} for step 2; {peak:.1f} GB")
    return max(first, second) <= 120 and peak < 16


def main() -> None:
    checks = {"real": check_real, "nccl": check_nccl, "long-paths": check_long_paths, "7b": check_7b, "8b": check_8b}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("check", choices=checks)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"for real; default: all of {', '.join(ROWS)}")
    parser.add_argument("--bandwidth", type=float, default=1000, help="for real, in Mbit/s")
    parser.add_argument("--delay", type=float, default=0.1, help="for real, one way in ms")
    parser.add_argument("--machines", type=int, choices=(4, 8), help="for long-paths; default: both")
    parser.add_argument("--rtt", type=int, choices=(2, 10, 20, 100), help="for long-paths, in ms; default: all")
    operations = ("all_reduce", "reduce_broadcast", "sharded")
    parser.add_argument("--operation", nargs="+", choices=operations, help="for long-paths; default: all")
    parser.add_argument("--runs", type=int, default=2)
    args = parser.parse_args()
    if unknown := set(args.rows) - set(ROWS):
        parser.error(f"unknown row {min(unknown)}; expected one of {', '.join(ROWS)}")
    sys.exit(not checks[args.check](args))


if __name__ == "__main__":
    main()
