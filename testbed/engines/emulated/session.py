"""Emulated run driver: build and measure the network, start the participants, and train.

The same code runs in a guest and on the host kernel; `Platform` abstracts the differences.
"""

import json
import os
import time
import traceback
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import numpy as np

from testbed.compute.client import RunObserver
from testbed.engines.emulated.context import adopt_variables, build_run_context, warm_up
from testbed.engines.emulated.participants import STAGE_TIMEOUT, Child, Participants, RunError, fork
from testbed.engines.emulated.platform import Platform
from testbed.engines.emulated.port_monitor import get_sample_times
from testbed.engines.emulated.resource_guard import guard_resources
from testbed.engines.emulated.schedule import RunSchedule
from testbed.engines.emulated.status import report_status
from testbed.engines.emulated.user_controller import start_user_controller
from testbed.engines.mininet.capture import PacketRecorder
from testbed.engines.mininet.cross_traffic import BackgroundTraffic
from testbed.engines.mininet.fidelity import describe_failure, measure_fidelity
from testbed.engines.mininet.probe import GoodputResult
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.node.process.journal import Journal
from testbed.node.process.participant import Pipes
from testbed.node.tasks import format_task_error
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise
from testbed.system.heap import build_frozen_heap

TRAFFIC_NODE = "background traffic"
SYN_RETRY_ALLOWANCE = 3.0
"""Seconds per handshake for two retransmissions, after 1 s and 2 s."""


def execute_run(config: dict[str, Any], run_dir: Path, platform: Platform) -> None:
    """Execute a run on `platform` and write its records to `run_dir`."""

    def report_stage(state: str, **fields: object) -> None:
        report_status(state, **platform.get_timestamps(), **fields)

    report_stage("booted")
    with build_frozen_heap():
        run = deserialise(RunSpec, config["run"])
        plan = deserialise(Plan, config["plan"])
    platform.begin_phase()
    net = platform.build_network(plan)
    apply_shaping(net, plan)
    report_stage("built")
    platform.begin_phase()
    on_probe = partial(report_status, "probing")
    goodputs = deserialise(tuple[GoodputResult, ...], config["goodputs"]) if config.get("goodputs") else None
    fidelity, errors = measure_fidelity(net, plan, run.fidelity, run.seed, on_probe, platform.probe_settings, goodputs)
    _write_fidelity(run_dir, fidelity)
    report_stage("probed")
    if errors and not config["keep_going"]:
        raise RunError(describe_failure(errors))
    if plan.controller is not None:
        platform.begin_phase()
        adopt_variables(config, run_dir)
        start_user_controller(net, run, run_dir)
    fidelity_path, in_guest = run_dir / "fidelity.json", not ENGINES[run.engine].real_time
    with guard_resources(net, fidelity_path, in_guest=in_guest, keep_going=config["keep_going"]) as sample:

        def tick(lag: float) -> None:
            platform.tick(lag)
            sample()

        context = build_run_context(config, run_dir / "records", platform)
        participants = Participants()
        warm_up(run)
        for placement in context.participants:
            participants.add(platform.start_participant(net, context, placement))
        participants.wait_for("listening")
        packets = PacketRecorder(net, config.get("captures", []))
        platform.begin_phase()
        participants.broadcast("connect")
        participants.wait_for("ready", _compute_connect_timeout(run, plan, len(context.participants)))
        if run.traffic:
            participants.add(_fork_traffic(run, net))
        report_stage("ready")
        platform.prepare_training()
        platform.begin_phase()
        start = np.ceil(time.monotonic() + 1.0)
        participants.broadcast(repr(float(start)))
        report_stage("training")
        journal = Journal(run_dir / "records", "network")
        monitor = RunObserver(run, context.slots, platform.open_job_channel(context.slots))
        schedule = RunSchedule(run, plan, net, monitor, float(start), journal, tick)
        if net.fabric is not None:
            net.fabric.schedule_sampling(run_dir / "records", float(start), get_sample_times(run.horizon))
        try:
            schedule.execute(participants)
            if net.fabric is not None:
                net.fabric.finish()
        finally:  # a capture may explain a failure
            packets.save(run_dir, float(start))
            if plan.controller is not None:  # and so may the controller's files
                net.fabric.finish()
        if extra := platform.assess_fidelity(context.slots):
            _write_fidelity(run_dir, {**fidelity, **extra, "degraded": [*fidelity["degraded"], *extra["degraded"]]})
    report_stage("done", time=schedule.now(), sent_bytes=schedule.sent_bytes)


def _compute_connect_timeout(run: RunSpec, plan: Plan, num_nodes: int) -> float:
    """Return the connection timeout in seconds, allowing for a server that connects to each node sequentially."""
    rtt = max((path.round_trip + 4 * path.jitter for path in plan.expectations), default=0.0)
    return STAGE_TIMEOUT + num_nodes * (run.tcp.streams + 1) * (rtt + SYN_RETRY_ALLOWANCE)


def _write_fidelity(run_dir: Path, fidelity: dict[str, Any]) -> None:
    (run_dir / "fidelity.json").write_text(json.dumps(fidelity, indent=1) + "\n")


def _fork_traffic(run: RunSpec, net: Any) -> Child:
    """Fork the background traffic generator, which starts and stops with the participants."""
    background = BackgroundTraffic(net, run.traffic, run.generate_traffic(), run.tcp.congestion)

    def main(pipes: Pipes) -> NoReturn:
        report: dict[str, str] = {"state": "ended"}
        try:
            start = float(os.read(pipes.from_parent, 4096))
            background.send(start, start + run.horizon.time, pipes.from_parent)
        except BaseException as error:  # report every error before exiting
            report = {"state": "failed", "reason": format_task_error(error), "trace": traceback.format_exc()[-3000:]}
        finally:
            os.write(pipes.to_parent, json.dumps({"node": TRAFFIC_NODE, **report}).encode() + b"\n")
            os._exit(0)

    return fork(TRAFFIC_NODE, main)
