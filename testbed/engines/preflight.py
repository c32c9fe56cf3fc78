"""What this machine must provide before any run starts: data, devices, and everything that the engine needs."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path

from testbed.errors import UserError
from testbed.paths import SETUP
from testbed.spec.run import RunSpec


def require_workload(runs: Sequence[RunSpec]) -> None:
    """Raise UserError if data or a compute device is missing."""
    from testbed.compute import device
    from testbed.workload.datasets.registry import source

    for data, kind in dict.fromkeys((run.workload.data, run.torch.device) for run in runs):
        if missing := source(data).missing() or device.missing(kind):
            raise UserError(missing)


def require_programs(runs: Sequence[RunSpec]) -> None:
    """Raise UserError if a program of the user's own, or the image that it runs in, is missing."""
    from testbed.engines.programs.prepare import prepare

    for run in {run.algorithm.label: run for run in runs if run.algorithm.programs}.values():
        prepare(run.algorithm.programs, run, run.algorithm.folder, file=run.algorithm.label)


def require_one_at_a_time(runs: Sequence[RunSpec], at_once: int | None) -> None:
    """Raise UserError if runs in real time are to run in parallel."""
    if at_once not in (None, 1) and any(run.engine == "live" for run in runs):
        raise UserError("live runs go one at a time, as they would slow each other down; omit --at-once")


def require_engines(runs: Sequence[RunSpec]) -> Path | None:
    """Return the guests' kernel, or None without guests. UserError if the runs' engines lack something."""
    of = {engine: [run for run in runs if run.engine == engine] for engine in ("live", "virtual")}
    if of["live"]:
        _require_this_kernel(of["live"])
    if not of["virtual"]:
        return None
    kernel = require_kernel(of["virtual"])
    for name in {run.container.image for run in of["virtual"] if run.container and not run.algorithm.programs}:
        if name:
            _require_image(name)
    return kernel


def _require_this_kernel(runs: list[RunSpec]) -> None:
    from testbed.engines.examined import refusal
    from testbed.engines.live.checks import needs
    from testbed.engines.live.run_process import live_plan

    if runs[0].torch.device != "cpu":
        raise UserError("on the live engine every worker computes on the processor; omit torch: {device: ...}")
    networks = {(run.network, run.tcp, run.changes): run for run in runs}.values()
    images = {run.container.image for run in runs if run.container is not None and not run.algorithm.programs}
    needed = needs([live_plan(run) for run in networks], sorted({run.tcp.congestion for run in runs}), sorted(images))
    if message := refusal("live", needed):
        raise UserError(message)


def require_kernel(runs: list[RunSpec]) -> Path:
    """Return the guests' kernel. UserError if it or anything else that guests need for these runs is missing."""
    from testbed.emulation.sdn.checks import missing
    from testbed.engines.virtual.kernel.build import find_kernel

    kernel = find_kernel()
    if kernel is None:
        raise UserError(f"the guest kernel is not built yet; build it with: {SETUP}")
    if any(run.network.forwarding == "sdn" for run in runs) and (message := missing()):
        raise UserError(message)
    return kernel


def _require_image(name: str) -> None:
    """Unpack an image for workers, if that has not been done yet. UserError if they cannot run in it."""
    from testbed.images.image import unpacked
    from testbed.images.symlinks import which

    told: list[float] = []

    def tell(done: float) -> None:
        if not told:
            logging.getLogger("testbed").info("unpacking the image %s, which is done once", name)
        told.append(done)

    image = unpacked(name, tell)
    if which(str(image.root), "python", image.environment["PATH"]) is None:
        raise UserError(f"the image {name} has no program python, which workers need; install it there")
