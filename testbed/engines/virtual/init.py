"""The guest's init process: it sets up the system, executes one task and powers off.

The kernel starts it as `python -m testbed.engines.virtual.init TASK CONFIG`. Status is reported as JSON lines on the
console. Guest code must not read the host clock, except for profiling.
"""

import ctypes
import json
import os
import resource
import runpy
import sys
import time
from pathlib import Path
from typing import Any, NoReturn

from testbed.engines.emulated.status import RESULTS_DIR, report_failure
from testbed.system.heap import build_frozen_heap
from testbed.system.syscall_batch import SyscallBatch

MIN_UPTIME = 11.0
"""Seconds of uptime to wait for. Some programs misbehave in the first 10 s, and idle virtual time costs nothing."""
MAX_OPEN_FILES = 65_536
"""Open file limit. With 250 workers, the session holds thousands of namespaces, sockets and pipes."""
FAILURE_FILE = "guest-failed"
CLI_OUTPUT_FILE = "cli-output"


def _mount(fstype: str, target: str, options: str = "") -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    os.makedirs(target, exist_ok=True)
    if libc.mount(fstype.encode(), target.encode(), fstype.encode(), 0, options.encode() or None):
        errno = ctypes.get_errno()
        if errno != 16:  # EBUSY: the kernel has mounted it already
            raise OSError(errno, f"cannot mount {fstype} on {target}: {os.strerror(errno)}")


def set_up_guest(results_dir: str) -> None:
    """Mount file systems, raise limits and, in virtual time, disable timer slack and wait for the minimum uptime."""
    for fstype, target in (("proc", "/proc"), ("sysfs", "/sys"), ("devtmpfs", "/dev"), ("tmpfs", "/run")):
        _mount(fstype, target)
    _mount("devpts", "/dev/pts")
    _mount("tmpfs", "/dev/shm")
    _mount("hostfs", str(RESULTS_DIR), results_dir)
    resource.setrlimit(resource.RLIMIT_NOFILE, (MAX_OPEN_FILES, MAX_OPEN_FILES))
    SyscallBatch.detect()
    if "time-travel=" not in Path("/proc/cmdline").read_text():
        return  # in real time, processes must share the CPU and the wait would take wall-clock time
    # Normal tasks have 50 microseconds of timer slack; SCHED_FIFO tasks have none.
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    time.sleep(max(0.0, MIN_UPTIME - time.monotonic()))


def power_off() -> NoReturn:
    """Power off immediately. Terminating large processes individually would take seconds."""
    sys.stdout.flush()
    Path("/proc/sysrq-trigger").write_text("o")
    while True:
        time.sleep(1)


def _run_training(config: dict[str, Any]) -> None:
    with build_frozen_heap():
        from testbed.engines.emulated.session import execute_run  # imported after timer slack is disabled
        from testbed.engines.virtual.platform import GuestPlatform

    execute_run(config, RESULTS_DIR, GuestPlatform(config))


def _run_probe(config: dict[str, Any]) -> None:
    from testbed.engines.virtual.probe_main import measure_goodputs

    measure_goodputs(config)


def _run_cli(config: dict[str, Any]) -> None:
    from testbed.engines.mininet.build import raise_network_limits
    from testbed.engines.mininet.mininet_cli import run_mininet_cli
    from testbed.engines.virtual.pacing import start_pacer

    if config["commands"] is not None:  # keep their output apart from the kernel's messages
        output = os.open(RESULTS_DIR / CLI_OUTPUT_FILE, os.O_WRONLY)
        os.dup2(output, 1)
        os.dup2(output, 2)
    raise_network_limits()
    if os.path.isdir(config["cwd"]):  # the guest's own mounts hide /run and /dev/shm
        os.chdir(config["cwd"])
    run_mininet_cli(config["plan"], config["aliases"], config["commands"], start_pacer)


def _run_programs(config: dict[str, Any]) -> None:
    with build_frozen_heap():
        from testbed.engines.programs.session import execute_programs

    execute_programs(config, RESULTS_DIR)


def _run_script(config: dict[str, Any]) -> None:
    """Run any Python file, for tests and measurements."""
    sys.argv[:] = [config["script"], *config["arguments"]]
    try:
        runpy.run_path(config["script"], run_name="__main__")
    except SystemExit as status:
        if status.code:
            raise


TASKS = {
    "run": _run_training, "probe": _run_probe, "programs": _run_programs, "prompt": _run_cli, "script": _run_script,
}  # fmt: skip


def main(task: str, path: str) -> NoReturn:
    """Execute a task with the launch config at `path`, report any failure, and power off."""
    try:
        # Read the config first, because the new mounts may hide it.
        config: dict[str, Any] = json.loads(Path(path).read_text())
        set_up_guest(config["results"])
        TASKS[task](config)
    except BaseException as error:
        if task == "prompt":  # the console is the user's terminal, which the host does not parse
            (RESULTS_DIR / FAILURE_FILE).write_text(f"{type(error).__name__}: {error}\n")
        else:
            report_failure(error)
    power_off()


if __name__ == "__main__":
    main(*sys.argv[1:3])  # the kernel appends extra arguments
