"""CPU time of a guest, which unlike wall-clock time hardly depends on the load of the machine."""

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.system.workdirs import WORKDIR_PREFIX, find_temp_root

POLL_INTERVAL = 0.01
TIMEOUT = 3600.0


class CpuMeter:
    """Meter of the CPU time of a guest's kernel and of all its processes, including those that have exited."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._nanoseconds: dict[str, int] = {}

    def read(self) -> float:
        """Return the total in seconds. A process that has exited counts as of the previous call."""
        with suppress(OSError):
            for pid in (str(self._pid), *Path(f"/proc/{self._pid}/task/{self._pid}/children").read_text().split()):
                with suppress(OSError):
                    self._nanoseconds[pid] = int(Path(f"/proc/{pid}/schedstat").read_text().split()[0])
        return sum(self._nanoseconds.values()) / 1e9


@dataclass(frozen=True)
class Measurement:
    """Cost of a run on the virtual engine."""

    cpu: float
    """CPU seconds of the guest during training. Gradients are computed outside the guest."""
    memory: int
    """Peak bytes of host memory behind the guest's physical memory."""
    results: Path


def measure_run(experiment: dict[str, Any], work_dir: Path) -> Measurement:
    """Run an experiment with one algorithm and one seed in a new subdirectory of `work_dir`."""
    directory = Path(tempfile.mkdtemp(dir=work_dir))
    (directory / "one.yaml").write_text(json.dumps(experiment))
    script = "import sys, testbed; testbed.run(sys.argv[1], results=sys.argv[2], progress=False)"
    command = [sys.executable, "-c", script, str(directory / "one.yaml"), str(directory)]
    with (
        tempfile.TemporaryDirectory(dir=find_temp_root()) as temp_root,
        subprocess.Popen(command, stdout=subprocess.DEVNULL, env=os.environ | {"TMPDIR": temp_root}) as process,
    ):
        try:
            cpu, memory = _watch_training(Path(temp_root), process)
            process.wait(TIMEOUT)
        finally:
            process.terminate()
    if process.returncode or not cpu:
        sys.exit(process.returncode or "the run failed, or was too short to measure")
    return Measurement(cpu, memory, directory / "one")


def _watch_training(temp_root: Path, process: subprocess.Popen[bytes]) -> tuple[float, int]:
    """Follow the guest's console, and return its CPU time and peak memory between the start and end of training."""
    meter, start, end, memory, pid = None, 0.0, 0.0, 0, 0
    deadline = time.monotonic() + TIMEOUT
    while process.poll() is None and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL)
        with suppress(OSError, StopIteration):
            workdir = next(temp_root.glob(f"{WORKDIR_PREFIX}*"))
            console = (workdir / "console").read_bytes()
            if b'"state": "done"' in console:
                break
            if meter is not None:
                end, memory = meter.read(), max(memory, _read_memory(pid))
            elif b'"state": "training"' in console:
                meter = CpuMeter(pid := int((workdir / "guest" / "pid").read_text()))
                start = end = meter.read()
    return end - start, memory


def _read_memory(pid: int) -> int:
    """Return the allocated bytes of the deleted file that holds a guest's memory."""
    files = [fd for fd in Path(f"/proc/{pid}/fd").iterdir() if os.readlink(fd).endswith("(deleted)")]
    return max((512 * file.stat().st_blocks for file in files), default=0)
