"""The main sequence of an emulated run: build and measure the network, start the participants, and train.

The same code runs in a guest and on the host kernel; `Platform` abstracts the differences.
"""

from __future__ import annotations

import json
import os
import time
import traceback
from pathlib import Path
from typing import Any, NoReturn

import numpy as np

from testbed.compute.client import Spectator
from testbed.emulation.background import Background
from testbed.emulation.fidelity import measure
from testbed.emulation.probe import listed
from testbed.emulation.shaping import shape
from testbed.engines.emulated.context import run_context, warm_up
from testbed.engines.emulated.participants import STAGE_LIMIT, Child, Participants, RunFailed, fork
from testbed.engines.emulated.platform import Platform
from testbed.engines.emulated.port_monitor import sample_times
from testbed.engines.emulated.resource_guard import guard_resources
from testbed.engines.emulated.schedule import Watch
from testbed.engines.emulated.status import say
from testbed.network.plan import Plan
from testbed.node.journal import Journal
from testbed.node.participant import Pipes
from testbed.node.tasks import reason
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain

TRAFFIC = "background traffic"
SYN_RETRY_ALLOWANCE = 3.0
"""Seconds per handshake for two retransmissions, after 1 s and 2 s."""


def carry_out(config: dict[str, Any], results: Path, platform: Platform) -> None:
    """Execute a run on `platform` and write its records to the directory `results`."""

    def report_stage(state: str, **fields: object) -> None:
        say(state, **platform.timestamps(), **fields)

    report_stage("booted")
    run, plan = from_plain(RunSpec, config["run"]), from_plain(Plan, config["plan"])
    net = platform.network(plan)
    shape(net, plan)
    report_stage("built")
    fidelity, errors = measure(net, plan, run.fidelity, run.seed, lambda: say("probing"), platform.probe_settings)
    _write_fidelity(results, fidelity)
    report_stage("probed")
    if errors and not config["keep_going"]:
        raise RunFailed(f"the network is out of tolerance ({len(errors)} deviations): {errors[0]}\n{listed(errors)}")
    record, in_guest = results / "fidelity.json", not ENGINES[run.engine].real_time
    with guard_resources(net, record, in_guest=in_guest, keep_going=config["keep_going"]) as sample:

        def tick(lag: float) -> None:
            platform.tick(lag)
            sample()

        context = run_context(config, results / "records", platform)
        participants = Participants()
        warm_up(run)
        for placement in context.participants:
            participants.add(platform.start_participant(net, context, placement))
        participants.expect("listening")
        participants.broadcast("connect")
        participants.expect("ready", _compute_connect_timeout(run, plan, len(context.participants)))
        if run.traffic:
            participants.add(_fork_traffic(run, net))
        report_stage("ready")
        start = np.ceil(time.monotonic() + 1.0)
        participants.broadcast(repr(float(start)))
        report_stage("training")
        journal = Journal(results / "records", "network")
        monitor = Spectator(run, context.slots, platform.bell(context.slots))
        schedule = Watch(run, plan, net, monitor, float(start), journal, tick)
        if net.fabric is not None:
            net.fabric.count(results / "records", float(start), sample_times(run.horizon))
        schedule.follow_to_end(participants)
        if net.fabric is not None:
            net.fabric.finish()
        if extra := platform.verdict(context.slots):
            _write_fidelity(results, {**fidelity, **extra, "degraded": [*fidelity["degraded"], *extra["degraded"]]})
    report_stage("done", time=schedule.now(), sent_bytes=schedule.sent_bytes)


def _compute_connect_timeout(run: RunSpec, plan: Plan, num_nodes: int) -> float:
    """Return the seconds allowed for opening connections, which a server does sequentially."""
    rtt = max((path.round_trip + 4 * path.jitter for path in plan.expectations), default=0.0)
    return STAGE_LIMIT + num_nodes * (run.tcp.streams + 1) * (rtt + SYN_RETRY_ALLOWANCE)


def _write_fidelity(results: Path, fidelity: dict[str, Any]) -> None:
    (results / "fidelity.json").write_text(json.dumps(fidelity, indent=1) + "\n")


def _fork_traffic(run: RunSpec, net: Any) -> Child:
    """Fork the background traffic generator, which starts and stops with the participants."""
    background = Background(net, run.traffic, run.transfers(), run.tcp.congestion)

    def main(pipes: Pipes) -> NoReturn:
        report: dict[str, str] = {"state": "ended"}
        try:
            start = float(os.read(pipes.down, 4096))
            background.send(start, start + run.horizon.time)
        except BaseException as error:  # report every error before exiting
            report = {"state": "failed", "reason": reason(error), "trace": traceback.format_exc()[-3000:]}
        finally:
            os.write(pipes.up, json.dumps({"node": TRAFFIC, **report}).encode() + b"\n")
            os._exit(0)

    return fork(TRAFFIC, main)
