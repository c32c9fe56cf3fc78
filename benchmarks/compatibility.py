"""Run third-party frameworks under `testbed exec` and regenerate the compatibility table in README.md.

    python benchmarks/compatibility.py [ROW ...] [--again] [--directory DIR]

The frameworks are installed into environments of their own in DIR: Python packages with pip, and MPI implementations
from conda-forge with micromamba. pip must find the testbed's build of PyTorch, for example through PIP_EXTRA_INDEX_URL,
and iperf3 and a C++ compiler must be on PATH. Each row is run twice and stored in DIR, so an interrupted invocation
resumes with the missing rows; --again measures the selected rows again. The table is rewritten once all rows exist.
The exit code is 1 if a row fails, or deviates from its expected values without an explanation.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from typing import Any

from testbed.paths import get_cache_dir
from testbed.system.atomic_write import write_atomically

PROGRAMS_DIR = Path(__file__).resolve().parent / "frameworks"
PAGE = PROGRAMS_DIR.parent / "README.md"
TABLE = re.compile(r"^\| Framework \| Version \|.*\n(\|.*\n)+", re.MULTILINE)
TOLERANCE = 0.1
TIMEOUT = 900
"""Wall-clock limit of a run or an installation, in seconds."""

RATE, STEP = 20e6 / 8, 0.1
"""Bytes per second of each link, and seconds per training step."""
NETWORK = {"preset": "star", "workers": 2, "links": {"bandwidth": "20 Mbit/s", "rtt": "0 ms"}}
FRAMING = 1514 / 1448
"""Bytes on the link per byte of TCP payload."""
MODEL, MIB, ACTIVATIONS = 4 * 4 * (256 * 256 + 256), 2**20, 4 * 32 * 256
"""Bytes of the parameters in frameworks/mlp.py, of the other programs' tensors, and of a batch's activations."""

PIP_PACKAGES = (
    "numpy", "transformers", "accelerate", "lightning", "jax", "hivemind", "torchft",
    "opacus", "deepspeed", "nvflare", "ray[train]",
    "opentelemetry-sdk==1.39.1", "opentelemetry-exporter-otlp-proto-http==1.39.1",  # torchft fails with later ones
)  # fmt: skip
CONDA_PACKAGES = {"openmpi4": "openmpi=4", "openmpi5": "openmpi=5", "mpich": "mpich"}


@dataclass(frozen=True)
class Row:
    """A framework, and the values that follow from the size of its messages."""

    title: str
    package: str
    command: str
    """Command of each worker, or an experiment file."""
    payload: float
    """Bytes that the first worker must send per step."""
    compute: float = STEP
    """Seconds per step in which nothing is sent."""
    environment: str = "python"
    service: str = ""
    """Command to start on the server first."""
    note: str = ""
    """Mark of the paragraph below the table that explains a deviation."""

    @property
    def expected(self) -> dict[str, float]:
        """Seconds and bytes per step."""
        return {"seconds": self.compute + self.payload * FRAMING / RATE, "bytes": self.payload * FRAMING}


MPIRUN = "mpirun -n 2 python mpi_sum.py"
# An all-reduce between two workers sends the size of the tensor in each direction.
ROWS = {
    "ddp": Row("PyTorch DDP", "torch", "torchrun data_parallel.py", MODEL),
    # Two all-gathers and a reduce-scatter, each of half the model.
    "fsdp2": Row("FSDP2", "torch", "torchrun data_parallel.py fsdp2", 1.5 * MODEL, note="a"),
    # 4 + 2 - 1 slots of an eighth of the step. Only one of the four transfers in each direction is not overlapped.
    "pipelining": Row(
        "`torch.distributed.pipelining`", "torch", "torchrun pipeline.py", ACTIVATIONS,
        compute=5 * STEP / 8 - ACTIVATIONS / 2 * FRAMING / RATE,
    ),
    "trainer": Row("Hugging Face Trainer", "transformers", "torchrun hf_trainer.py", MODEL),
    "accelerate": Row("Accelerate", "accelerate", "accelerate launch hf_accelerate.py", MODEL),
    "lightning": Row("Lightning", "lightning", "python lightning_ddp.py", MODEL),
    "torchft": Row(
        "torchft DiLoCo, 10 inner steps", "torchft", "python diloco.py", MODEL, compute=10 * STEP,
        service="torchft_lighthouse --min_replicas 2",
    ),
    "hivemind": Row("hivemind averaging", "hivemind", "python averaging.py", MIB, compute=0, note="b"),
    "jax": Row("JAX", "jax", "python jax_sharded.py", MIB, compute=0),
    "openmpi4": Row("Open MPI 4", "openmpi", MPIRUN, MIB, compute=0, environment="openmpi4", note="c"),
    "openmpi5": Row("Open MPI 5", "openmpi", MPIRUN, MIB, compute=0, environment="openmpi5", note="c"),
    "mpich": Row("MPICH", "mpich", MPIRUN, MIB, compute=0, environment="mpich"),
    "opacus": Row("Opacus", "opacus", "python opacus_dp.py", MODEL),
    # An all-reduce, and an all-gather of half the model.
    "deepspeed": Row("DeepSpeed ZeRO-1", "deepspeed", "python deepspeed_zero.py", 1.5 * MODEL),
    "ray": Row("Ray Train", "ray", "ray.yaml", MODEL),
    # The download of the model precedes the steps.
    "nvflare": Row(
        "NVFlare FedAvg, 10 steps", "nvflare", "nvflare.yaml", MODEL, 10 * STEP + MODEL * FRAMING / RATE, note="d"
    ),
    "iperf3": Row("iperf3", "iperf3", "iperf3 -c server -n 20M -J", 20 * MIB, 0, environment="", service="iperf3 -s"),
}  # fmt: skip


class RowError(Exception):
    """A row cannot be measured."""


def run(*command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
    """Run a command and capture its output."""
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False, **options)
    except FileNotFoundError:
        raise RowError(f"{command[0]}: command not found; install it") from None
    except subprocess.TimeoutExpired as error:
        raise RowError(str(error)) from None
    if result.returncode:
        raise RowError(f"{' '.join(map(str, command))} failed:\n{result.stdout[-2000:]}{result.stderr[-4000:]}")
    return result


def install(name: str, prefix: Path) -> None:
    """Create an environment, unless it is complete."""
    stamp, packages = prefix / ".installed", "" if name in CONDA_PACKAGES else " ".join(PIP_PACKAGES)
    if not name or (stamp.exists() and stamp.read_text() == packages):
        return
    print(f"installing {prefix}", flush=True)
    if name in CONDA_PACKAGES:
        run("micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", CONDA_PACKAGES[name], "mpi4py")
    else:
        torch = version("torch")  # the testbed's own, so that a CPU build stays a CPU build
        pip = (prefix / "bin/python", "-m", "pip", "install")
        run(sys.executable, "-m", "venv", prefix)
        run(*pip, f"torch=={torch}")
        run(*pip, f"torch=={torch}", *PIP_PACKAGES)
        (site,) = prefix.glob("lib/python*/site-packages")
        run(sys.executable, PROGRAMS_DIR / "local_address.py", site)
    stamp.write_text(packages)


def read_version(row: Row, prefix: Path) -> str:
    """Return the installed version of a row's package."""
    if row.environment in CONDA_PACKAGES:
        return next(prefix.glob(f"conda-meta/{row.package}-[0-9]*.json")).name.split("-")[1]
    if not row.environment:
        return run(row.package, "--version").stdout.split()[1]
    code = f"import importlib.metadata as m; print(m.version({row.package!r}))"
    return run(prefix / "bin/python", "-c", code).stdout.strip().partition("+")[0]


def parse_measurement(row: Row, output: str) -> dict[str, float]:
    """Return the seconds and bytes per step that the first worker reported."""
    lines = re.findall(r"^w1[^|]*\| (.*)$", output, re.MULTILINE) or output.splitlines()
    if row.package == "iperf3":  # it stops when the last byte has been written to the socket, so scale up
        received = json.loads("".join(lines[:-1]))["end"]["sum_received"]
        scale = row.payload / received["bytes"]
        return {"seconds": scale * received["seconds"], "bytes": scale * int(lines[-1])}
    if match := re.search(r"measured: (\{.*\})", output if row.command.endswith(".yaml") else "\n".join(lines)):
        return dict(json.loads(match[1]))
    raise RowError(f"no measurement in the output:\n{output[-2000:]}")


def measure(name: str, directory: Path) -> dict[str, Any]:
    """Run a row twice, and return its version, its first measurement and the relative difference of the second."""
    row = ROWS[name]
    prefix = directory / row.environment
    install(row.environment, prefix)
    installed = read_version(row, prefix)
    program: dict[str, Any] = {"run": row.command}
    if row.package == "iperf3":
        program = {"run": f"{row.command} && cat /sys/class/net/w1-eth0/statistics/tx_bytes", "on": "w1"}
    programs = [program]
    if row.service:
        programs = [{"run": row.service, "on": "server", "service": True}, program | {"after": "1 s"}]
    work_dir = directory / "programs"
    file = work_dir / f"{name}.yaml"
    env = os.environ | {"PATH": f"{prefix}/bin:{os.environ['PATH']}"}
    command = (sys.executable, "-m", "testbed", "exec", str(file), "--timeout", str(TIMEOUT - 30))

    def run_afresh() -> dict[str, float]:
        shutil.rmtree(work_dir, ignore_errors=True)  # files from an earlier run would change the timing
        shutil.copytree(PROGRAMS_DIR, work_dir)
        if file.name != row.command:
            file.write_text(json.dumps({"network": NETWORK, "compute": {"step": f"{STEP} s"}, "programs": programs}))
        return parse_measurement(row, run(*command, env=env).stdout)

    first, second = run_afresh(), run_afresh()
    difference = max(abs(second[key] / first[key] - 1) for key in first)
    return {"version": installed, "measured": first, "difference": difference}


def is_within_tolerance(row: Row, result: dict[str, Any]) -> bool:
    """Return whether all measured values are close to the expected ones."""
    return all(abs(value / row.expected[key] - 1) <= TOLERANCE for key, value in result["measured"].items())


def format_row(row: Row, result: dict[str, Any]) -> str:
    """Return a line of the table."""
    measured, expected = result["measured"], row.expected
    cells = [
        row.title + ("" if is_within_tolerance(row, result) else f" ({row.note or 'unexplained'})"),
        result["version"],
        f"`{row.command}`",
        f"{1e3 * measured['seconds']:,.0f} / {1e3 * expected['seconds']:,.0f}",
        f"{measured['bytes'] / 1e3:,.0f} / {expected['bytes'] / 1e3:,.0f}",
        f"differs by {100 * result['difference']:.2g}%" if result["difference"] else "identical",
    ]
    return f"| {' | '.join(cells)} |\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"default: all of {', '.join(ROWS)}")
    parser.add_argument("--again", action="store_true", help="ignore the stored results of the selected rows")
    parser.add_argument("--directory", type=Path, default=get_cache_dir() / "frameworks", metavar="DIR")
    args = parser.parse_args()
    if unknown := [name for name in args.rows if name not in ROWS]:
        parser.error(f"unknown row {unknown[0]}; expected one of {', '.join(ROWS)}")
    directory = args.directory.resolve()
    files = {name: directory / "rows" / f"{name}.json" for name in ROWS}
    (directory / "rows").mkdir(parents=True, exist_ok=True)
    for name in (args.rows or ROWS) if args.again else ():
        files[name].unlink(missing_ok=True)
    failed = False
    for name in args.rows or ROWS:
        try:
            if not files[name].exists():
                write_atomically(files[name], json.dumps(measure(name, directory)))
        except RowError as error:
            print(f"{name}: {error}", file=sys.stderr)
            failed = True
            continue
        result = json.loads(files[name].read_text())
        failed |= not (ROWS[name].note or is_within_tolerance(ROWS[name], result))
        print(format_row(ROWS[name], result), end="", flush=True)
    if all(file.exists() for file in files.values()):
        header = "| Framework | Version | Command | Step (ms) | Sent (kB) | Second run |\n" + "| --- " * 6 + "|\n"
        table = header + "".join(format_row(ROWS[name], json.loads(file.read_text())) for name, file in files.items())
        write_atomically(PAGE, TABLE.sub(lambda _: table, PAGE.read_text()))
        print(f"updated {PAGE}")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
