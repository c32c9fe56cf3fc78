"""Guest-side set-up and accounting of compute charging. The programs' side is `hooks/testbed_compute`."""

import json
import os
import shlex
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from testbed.engines.programs.host_setup import HOOKS_DIR, SCRATCH_DIR, ensure_dir, is_virtual_time
from testbed.engines.programs.launch_env import CHARGE_COMMAND
from testbed.network import nccl
from testbed.record.host_usage import HostUsage
from testbed.spec.run import DEFAULT_INTERCONNECT, PAUSE, RunSpec
from testbed.spec.serialisation import serialise

CHARGING_DIR = SCRATCH_DIR / "compute"
"""Directory that is shared with the programs; see `testbed_compute.device` for its contents."""
SPANS_DIR = "spans"
"""Subdirectory with the compute intervals of each host."""
TIMING_DIR = "timing"
"""Subdirectory with the log of each timing-only process."""


class ComputeSpan(NamedTuple):
    """An interval in which a host computed. Times are in seconds since the start of the run."""

    host: str
    start: float
    end: float
    steps: int
    """Number of training steps that were completed in the interval."""
    seconds: float
    """Time charged."""
    model_bytes: int
    """Size of the parameters that were trained; 0 if unknown."""


def set_up_charging(run: RunSpec, hosts: Sequence[str], schedules: Mapping[str, Any], start: float) -> None:
    """Publish the compute model and install the `testbed-charge` command.

    Args:
        run: The run that provides the step time or throughput.
        hosts: Names of all hosts.
        schedules: Serialised `StepSchedule` of each worker.
        start: Start of the run on the monotonic clock, to which slow phases refer.
    """
    for name in ("schedules", SPANS_DIR, TIMING_DIR, "stages"):
        ensure_dir(f"{CHARGING_DIR.name}/{name}")
    compute = run.compute
    settings: dict[str, Any] = {"step": compute.step, "flops": compute.flops, "origin": start}
    settings["virtual_time"] = is_virtual_time()
    if compute.device:
        settings["device"] = serialise(compute.device)
    if compute.devices:
        settings["devices"] = compute.devices
    if run.algorithm.is_timing_only:
        of_profile = compute.device.interconnect if compute.device else None
        settings["interconnect"] = compute.interconnect or of_profile or DEFAULT_INTERCONNECT
        settings["streams"] = nccl.CHANNELS * run.tcp.streams
        shutil.copyfile(nccl.__file__, CHARGING_DIR / "nccl.py")
        Path("/proc/sys/vm/overcommit_memory").write_text("1")  # a tensor may be larger than the guest
    pauses = [(item.host, item.time, item.end) for item in run.failures if item.kind == PAUSE and item.duration]
    settings |= {"pauses": pauses} if pauses else {}
    (CHARGING_DIR / "settings.json").write_text(json.dumps(settings))
    for host, schedule in schedules.items():
        (CHARGING_DIR / "schedules" / host).write_text(json.dumps(schedule))
    for host in hosts:
        (CHARGING_DIR / SPANS_DIR / host).touch()
    python = shlex.quote(os.path.realpath(sys.executable)) if run.container is None else "python3"
    command = ensure_dir("bin") / CHARGE_COMMAND
    variables = f"TESTBED_PACE={CHARGING_DIR} PYTHONPATH={HOOKS_DIR}"
    command.write_text(f'#!/bin/sh\n{variables} exec {python} -S -m testbed_compute "$@"\n')
    command.chmod(0o755)


def add_hook_env(env: Mapping[str, str]) -> dict[str, str]:
    """Return `env` with the variables that load the hooks into Python programs. They are equal on all hosts."""
    path = [str(HOOKS_DIR), *filter(None, [env.get("PYTHONPATH")])]
    return {**env, "TESTBED_PACE": str(CHARGING_DIR), "PYTHONPATH": ":".join(path)}


def read_compute_spans() -> Iterator[ComputeSpan]:
    """Yield the recorded compute intervals, ordered by host."""
    for file in sorted((CHARGING_DIR / SPANS_DIR).iterdir()):
        for line in file.read_text().split("\n")[:-1]:
            start, end, steps, seconds, model_bytes = line.split()
            yield ComputeSpan(file.name, float(start), float(end), int(steps), float(seconds), int(model_bytes))


def sum_usage(spans: Sequence[ComputeSpan], sent_bytes: int | None) -> HostUsage:
    """Return the totals of one host, given its compute intervals."""
    model_bytes = max((span.model_bytes for span in spans), default=0)
    return HostUsage(sum(span.steps for span in spans), sum(span.seconds for span in spans), sent_bytes, model_bytes)
