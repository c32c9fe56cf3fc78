"""A run from the start of its kernel to its end: build and measure the network, start participants, train.

It is the same in a guest and on this machine's own kernel; `Platform` has what differs.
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
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain

TRAFFIC = "background traffic"
SYN_RETRY_ALLOWANCE = 3.0
"""Seconds per handshake for two retransmissions, after 1 s and 2 s."""


def carry_out(order: dict[str, Any], results: Path, platform: Platform) -> None:
    """Carry out a whole run on `platform`; `results` is the run's folder."""

    def stage(state: str, **more: object) -> None:
        say(state, **platform.timestamps(), **more)

    stage("booted")
    run, plan = from_plain(RunSpec, order["run"]), from_plain(Plan, order["plan"])
    net = platform.network(plan)
    shape(net, plan)
    stage("built")
    fidelity, faults = measure(net, plan, run.fidelity, run.seed, lambda: say("probing"), platform.probe_settings)
    _write(results, fidelity)
    stage("probed")
    if faults and not order["keep_going"]:
        raise RunFailed(f"the network does not match the file ({len(faults)} faults): {faults[0]}\n{listed(faults)}")
    record, in_guest = results / "fidelity.json", run.engine != "live"
    with guard_resources(net, record, in_guest=in_guest, keep_going=order["keep_going"]) as sample:

        def tick(late: float) -> None:
            platform.tick(late)
            sample()

        context = run_context(order, results / "records", platform)
        participants = Participants()
        warm_up(run)
        for place in context.participants:
            participants.add(platform.start_participant(net, context, place))
        participants.expect("listening")
        participants.broadcast("connect")
        participants.expect("ready", _connection_timeout(run, plan, len(context.participants)))
        if run.traffic:
            participants.add(_fork_traffic(run, net))
        stage("ready")
        start = np.ceil(time.monotonic() + 1.0)
        participants.broadcast(repr(float(start)))
        stage("training")
        journal = Journal(results / "records", "network")
        spectator = Spectator(run, context.slots, platform.bell(context.slots))
        watch = Watch(run, plan, net, spectator, float(start), journal, tick)
        if net.fabric is not None:
            net.fabric.count(results / "records", float(start), sample_times(run.horizon))
        watch.follow_to_end(participants)
        if net.fabric is not None:
            net.fabric.finish()
        if verdict := platform.verdict(context.slots):
            _write(results, {**fidelity, **verdict, "degraded": [*fidelity["degraded"], *verdict["degraded"]]})
    stage("done", time=watch.now(), sent_bytes=watch.sent_bytes)


def _connection_timeout(run: RunSpec, plan: Plan, nodes: int) -> float:
    """Return the seconds allowed for opening connections, which a server does for one peer after another."""
    round_trip = max((path.round_trip + 4 * path.jitter for path in plan.expectations), default=0.0)
    return STAGE_LIMIT + nodes * (run.tcp.streams + 1) * (round_trip + SYN_RETRY_ALLOWANCE)


def _write(results: Path, fidelity: dict[str, Any]) -> None:
    (results / "fidelity.json").write_text(json.dumps(fidelity, indent=1) + "\n")


def _fork_traffic(run: RunSpec, net: Any) -> Child:
    """Fork a process that sends the background traffic. It begins and ends with the participants."""
    background = Background(net, run.traffic, run.transfers(), run.tcp.congestion)

    def main(pipes: Pipes) -> NoReturn:
        report: dict[str, str] = {"state": "ended"}
        try:
            start = float(os.read(pipes.down, 4096))
            background.send(start, start + run.horizon.time)
        except BaseException as error:  # this process ends here, so every error has to be reported
            report = {"state": "failed", "reason": reason(error), "trace": traceback.format_exc()[-3000:]}
        finally:
            os.write(pipes.up, json.dumps({"node": TRAFFIC, **report}).encode() + b"\n")
            os._exit(0)

    return fork(TRAFFIC, main)
