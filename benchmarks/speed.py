"""Compare the cost of training with that of a plain PyTorch loop, which is measured in the same invocation.

    python benchmarks/speed.py [ROW ...] [--engines sim virtual] [--seconds 3]
    python benchmarks/speed.py EXPERIMENT.yaml [-- extra arguments for `testbed run`]

Rows, all but the last by default:

* mlp, cnn, resnet, transformer: CPU time per step of a built-in and a custom model, on two workers that do not
  communicate. It is the slope of the CPU time of all processes over a run's steps, which excludes start-up.
* cores: wall-clock time of 800 steps of AD-PSGD with ten adaptive evaluations, in one process and in two.
* clients: wall-clock time and memory of the whole command, for FedAvg sampling from 10,000 clients.
* epochs: the whole command for five epochs of AD-PSGD with 50 evaluations, in one process and in two (eight minutes).

Wall-clock times need two idle cores. The second form divides the wall-clock time of an emulated experiment into phases.
"""

import argparse
import ctypes
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from itertools import count, pairwise
from multiprocessing import get_context
from pathlib import Path
from statistics import fmean, linear_regression
from typing import Any

from peak_memory import measure_tree

from testbed.engines.preflight import require_engines
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES, read_rows
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec, Workload
from testbed.spec.spec_yaml import read_spec_yaml

CUSTOM = Path(__file__).resolve().with_name("speed_workloads.py")
MODELS = {
    "mlp": (("mlp", "images"), (f"{CUSTOM}:mlp", "images")),
    "cnn": (("cnn", "images"), (f"{CUSTOM}:cnn", "images")),
    "resnet": (("resnet20", "images"), (f"{CUSTOM}:resnet", "images")),
    "transformer": (("transformer", "text"), (f"{CUSTOM}:Transformer", "images")),
}
"""The built-in and the custom model of each row, with their datasets."""
BATCH_SIZE, STEP_TIME, TIMEOUT = 32, 0.1, 1800
MIN_STEPS, MAX_STEPS = 30, 10_000
PR_SET_CHILD_SUBREAPER = 36
PHASES = {
    "booted": "boot",
    "built": "network",
    "probed": "probe",
    "ready": "workers",
    "training": "start",
    "done": "traffic",
    "evaluated": "shutdown, evaluation",
}


def time_plain_step(workload: Workload, seconds: float) -> float:
    """Return the CPU time per step of a PyTorch loop on one thread, with default settings and preloaded batches."""
    import numpy as np
    import torch

    from testbed.workload.batch_reader import BatchReader
    from testbed.workload.datasets.registry import get_dataset_info, load_dataset
    from testbed.workload.models.registry import build_model

    torch.set_num_threads(1)
    info = get_dataset_info(workload.data)
    reader, net = BatchReader(workload, info, load_dataset(workload.data)), build_model(workload.model, info)
    arrays = map(reader.read_train, np.arange(256 * BATCH_SIZE).reshape(-1, BATCH_SIZE))
    batches = [(torch.tensor(inputs), torch.tensor(labels).long()) for inputs, labels in arrays]
    optimiser, times = torch.optim.SGD(net.parameters(), workload.lr), []
    for step in count():
        inputs, labels = batches[step % len(batches)]
        optimiser.zero_grad()
        torch.nn.functional.cross_entropy(net(inputs).flatten(0, -2), labels.flatten()).backward()
        optimiser.step()
        times.append(time.process_time())
        if step > 4 and times[-1] - times[1] > seconds:  # the first two steps are a warm-up
            break
    return (times[-1] - times[1]) / (len(times) - 2)


def read_cpu_time(pid: int) -> float:
    """Return the CPU seconds of a process and all its descendants, including those that have exited."""
    total = 0.0
    with suppress(OSError):  # the process has exited
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        total += sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            total += sum(read_cpu_time(int(child)) for child in children.read_text().split())
    return total


def time_command(file: Path) -> tuple[float, float, int]:
    """Return the wall-clock time, CPU time and peak memory of `testbed run`. Call this in a new process.

    The simulator's fork server outlives the command, so this process adopts it in order to count its descendants.
    """
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    command = [sys.executable, "-m", "testbed", "run", file.name]
    start, peak, log = time.monotonic(), 0, file.with_suffix(".log")
    with log.open("w") as output, subprocess.Popen(command, cwd=file.parent, stdout=output, stderr=output) as process:
        while process.poll() is None:
            peak = max(peak, measure_tree(process.pid))
            with suppress(subprocess.TimeoutExpired):
                process.wait(0.5)
    elapsed = time.monotonic() - start
    if process.returncode:
        sys.exit(log.read_text())
    with suppress(ChildProcessError):
        while True:
            os.wait()
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return elapsed, usage.ru_utime + usage.ru_stime, peak


class Benchmark:
    """The rows of the benchmark."""

    def __init__(self, folder: Path, plain: ProcessPoolExecutor, engines: list[str], seconds: float) -> None:
        self._folder, self._plain, self._engines, self._seconds = folder, plain, engines, seconds
        self._names = (f"case{index}" for index in count())
        torch_model = {"data": f"{CUSTOM}:images", "model": f"{CUSTOM}:cnn", "batch_size": BATCH_SIZE, "lr": 0.01}
        self._execute(self._write(2, 2, 1, workload=torch_model))  # so that no row waits for the fork server

    def _write(self, workers: int, steps: int, evaluations: int, **sections: Any) -> Path:
        """Write an experiment in which the workers take `steps` steps in total. The default is AD-PSGD on a CNN."""
        duration = steps / workers * STEP_TIME
        horizon = {"time": f"{duration} s", "evaluate_every": f"{duration / evaluations} s", "target": "88%"}
        experiment = {
            "network": {"preset": "star", "workers": workers, "links": {"bandwidth": "1 Gbit/s", "rtt": "2 ms"}},
            "workload": {"data": "fashion-mnist", "model": f"{CUSTOM}:cnn", "batch_size": BATCH_SIZE, "lr": 0.05},
            "compute": {"step": f"{STEP_TIME} s"},
            "algorithms": ["adpsgd"],
            "horizon": horizon | {"score": "workers", "evaluation": "adaptive"},
            "engine": "sim",
        }
        file = self._folder / f"{next(self._names)}.yaml"
        file.write_text(json.dumps(experiment | sections))
        return file

    def _execute(self, file: Path) -> tuple[list[tuple[float, float]], float, float]:
        """Execute a run. Return its (steps, CPU time) at each report, its wall-clock time and its CPU time."""
        run, points = _read_run(file), []
        overhead, start, cpu_start = 0.0, time.monotonic(), read_cpu_time(os.getpid())

        def record(progress: Progress) -> None:
            nonlocal overhead
            before = time.process_time()
            points.append((sum(progress.samples.values()) / BATCH_SIZE, read_cpu_time(os.getpid()) - overhead))
            overhead += time.process_time() - before

        run_dir = RunDir.for_run(self._folder / "results", run)
        if LocalExecutor(require_engines([run]), 1, TIMEOUT).run([(run, run_dir)], record, keep_going=True):
            sys.exit(run_dir.failure)
        return points, time.monotonic() - start, read_cpu_time(os.getpid()) - cpu_start - overhead

    def _time_plain(self, file: Path, seconds: float) -> float:
        return self._plain.submit(time_plain_step, _read_run(file).workload, seconds).result(TIMEOUT)

    def compare_steps(self, row: str) -> None:
        """Print the time per step of a built-in and a custom model. The plain loop alternates with the engines."""
        for kind, (model, data) in zip(("built-in", "custom"), MODELS[row], strict=True):
            workload = {"data": f"{CUSTOM}:{data}", "model": model, "batch_size": BATCH_SIZE, "lr": 0.01}
            file = self._write(2, MIN_STEPS, 1, workload=workload)
            plain, cells = [self._time_plain(file, self._seconds / 3)], []
            steps = min(max(round(self._seconds / plain[0]), MIN_STEPS), MAX_STEPS)
            for engine in self._engines:
                sections = {"workload": workload, "algorithms": ["local"], "engine": engine, "torch": {"processes": 1}}
                points, *_ = self._execute(self._write(2, steps, 1, **sections))
                step = linear_regression(*zip(*(p for p in points if 0.15 < p[0] / steps < 0.9), strict=True)).slope
                plain.append(self._time_plain(file, self._seconds / 3))
                cells.append(f"{engine} {step * 1e3:7.2f} ms = {step / fmean(plain[-2:]):4.2f}x")
            goal = "   (goal: at most 1.15x)" if (row, kind) == ("transformer", "custom") else ""
            print(f"{kind + ' ' + row:21} plain {fmean(plain) * 1e3:7.2f} ms   {'   '.join(cells)}{goal}", flush=True)

    def compare_cores(self) -> None:
        """Print the speedup of a short run."""
        files = [self._write(8, 800, 10, torch={"processes": processes}) for processes in (1, 2)]
        (_, alone, cpu_alone), (_, shared, cpu_shared) = map(self._execute, files)
        folders = [RunDir.for_run(self._folder / "results", _read_run(file)) for file in files]
        _print_speedup("cores", (alone, shared), (cpu_alone, cpu_shared), folders)

    def compare_epochs(self) -> None:
        """Print the cost of five epochs relative to their gradients, and their speedup."""
        files = [self._write(8, 5 * 60_000 // BATCH_SIZE, 50, torch={"processes": processes}) for processes in (1, 2)]
        before = self._time_plain(files[0], 2 * self._seconds)
        alone, cpu_alone, _ = _run_command(files[0])
        plain = fmean((before, self._time_plain(files[0], 2 * self._seconds)))
        folders = [RunDir.for_run(self._folder / "results", _read_run(file)) for file in files]
        samples = max(row["samples"] for row in read_rows(folders[0].table_path("metrics")))
        gradients = plain * samples / BATCH_SIZE
        ratio = f"{cpu_alone / gradients:.2f}x   (goal: at most 1.5x)"
        print(f"{'epochs':21} plain {gradients:.0f} s   command {cpu_alone:.0f} s of CPU = {ratio}", flush=True)
        shared, cpu_shared, _ = _run_command(files[1])
        _print_speedup("epochs", (alone, shared), (cpu_alone, cpu_shared), folders)

    def time_clients(self) -> None:
        """Print the cost of a command that samples ten of 10,000 clients per round."""
        file = self._write(
            1, 1, 1, algorithms=[{"fedavg": {"fraction": 0.001}}],
            network={"preset": "star", "workers": 10_000, "links": {"bandwidth": "20 Mbit/s", "rtt": "40 ms"}},
            workload={"data": "fashion-mnist", "model": "softmax", "batch_size": 4, "lr": 0.02},
            horizon={"time": "20 s", "evaluate_every": "2 s", "target": "80%"},
        )  # fmt: skip
        elapsed, cpu, peak = _run_command(file)
        goal = "(goal: at most 30 s and 1 GB)"
        print(f"{'clients':21} command {elapsed:.1f} s, {cpu:.1f} s of CPU, {peak / 1e9:.2f} GB   {goal}", flush=True)


def _read_run(file: Path) -> RunSpec:
    return read_experiment(file, None).runs[0]


def _run_command(file: Path) -> tuple[float, float, int]:
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return pool.submit(time_command, file).result(TIMEOUT)


def _print_speedup(row: str, times: tuple[float, float], cpu: tuple[float, float], folders: list[RunDir]) -> None:
    is_equal = all(len({folder.table_path(name).read_bytes() for folder in folders}) == 1 for name in TABLES)
    speedup = f"one process {times[0]:.1f} s   two {times[1]:.1f} s = {times[0] / times[1]:.2f}x as fast"
    details = f"{cpu[1] / cpu[0]:.2f}x the CPU time, {'identical' if is_equal else 'DIFFERENT'} results"
    print(f"{row:21} {speedup}   (goal: at least 1.7x)   {details}", flush=True)


def print_phases(experiment: str, extra: list[str]) -> None:
    """Run an emulated experiment and print the wall-clock time of each run's phases, from its profile.json."""
    with tempfile.TemporaryDirectory() as temp_dir:
        command = [sys.executable, "-m", "testbed", "run", experiment, "--results", temp_dir, *extra]
        start = time.monotonic()
        if status := subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode:
            sys.exit(status)
        elapsed = time.monotonic() - start
        headings = "  ".join(f"{name:>8}" for name in PHASES.values())
        print(f"{'run':18} {'first step':>10}  {headings}  wait  speed")
        virtual_time = 0.0
        for path in sorted(Path(temp_dir).glob("*/*/seed=*/profile.json")):
            run = read_spec_yaml((path.parent / "spec.yaml").read_text())
            stamps = json.loads(path.read_text())
            ends = [0.0, *(stamp["host"] for stamp in stamps)]
            phases = dict(zip((stamp["state"] for stamp in stamps), (b - a for a, b in pairwise(ends)), strict=True))
            pause_times = {stamp["state"]: stamp["held"] for stamp in stamps}
            wait_time = pause_times["done"] - pause_times["training"]
            first_step = next(stamp["host"] for stamp in stamps if stamp["state"] == "training")
            name = f"{run.algorithm.label} seed {run.seed}"
            cells = "  ".join(f"{phases[state]:{max(8, len(title))}.2f}" for state, title in PHASES.items())
            speed = run.horizon.time / phases["done"]
            print(f"{name:18} {first_step:9.2f}s  {cells}  {wait_time:4.2f}  {speed:4.1f}x")
            virtual_time += run.horizon.time
        print(f"{virtual_time:.0f} s of virtual time in {elapsed:.1f} s of total wall-clock time")


def main() -> None:
    """Print the selected rows, or the phases of an experiment."""
    args = sys.argv[1:]
    if args and args[0].endswith((".yaml", ".yml")):
        print_phases(args[0], args[2:] if args[1:2] == ["--"] else args[1:])
        return
    goals = {"cores": Benchmark.compare_cores, "clients": Benchmark.time_clients, "epochs": Benchmark.compare_epochs}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", default=[*MODELS, "cores", "clients"])
    parser.add_argument("--engines", nargs="+", choices=("sim", "virtual"), default=["sim", "virtual"])
    parser.add_argument("--seconds", type=float, default=3.0, help="CPU seconds of steps per model and engine")
    options = parser.parse_args(args)
    if unknown := set(options.rows) - {*MODELS, *goals}:
        parser.error(f"unknown row {unknown.pop()}; choose from {', '.join([*MODELS, *goals])}")
    with tempfile.TemporaryDirectory() as folder, ProcessPoolExecutor(1, get_context("spawn")) as plain:
        plain.submit(int).result(TIMEOUT)  # start it before the engines change the environment
        benchmark = Benchmark(Path(folder), plain, options.engines, options.seconds)
        for row in options.rows:
            if row in MODELS:
                benchmark.compare_steps(row)
            else:
                goals[row](benchmark)


if __name__ == "__main__":
    main()
