"""Shaping of the traffic that arrives at an interface, which Linux redirects to an ifb device; see tc-mirred(8)."""

import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from testbed.spec.importers.mininet.history import START, History, Moment, State, combine
from testbed.spec.importers.mininet.links import read_egress, read_status
from testbed.spec.importers.mininet.notes import DEPENDENT_SHAPING, SHAPE_PEER, Notes
from testbed.spec.importers.mininet.queues import Egress

type _Step = Mapping[str, Any]
_REDIRECTS_ALL = re.compile(
    r".* (u32 match (ip (src|dst) 0\.0\.0\.0/0|u32 0 0( at 0)?)|matchall)( (flowid|classid) \S+)?( action connmark)?"
    r" action mirred egress redirect( index \d+)? dev (?P<device>\S+)"
)
_MAY_CARRY_TRAFFIC = re.compile(r"\S*[$`]|\S+\.\d+ ")
"""A device that the shell names, or a VLAN."""


class IngressReader:
    """Reader of the ifb devices of one script.

    Args:
        devices: The tc commands for each device that is not the end of a link, by names such as "ifb0 on h1".
        notes: Receiver of the notes.
    """

    def __init__(self, devices: Mapping[str, Sequence[_Step]], notes: Notes) -> None:
        self._devices = devices
        self._notes = notes
        self._used: set[str] = set()

    def note_unused(self) -> None:
        """Note the devices that get no traffic from the interfaces that have been read."""
        action = "use a name such as h1-eth0"
        for device, steps in self._devices.items():
            if device in self._used:
                continue
            shaping = [step for step in steps if {"add", "replace", "change"}.intersection(step["tc"])]
            if shaping and _MAY_CARRY_TRAFFIC.match(device):
                text = f"cannot import the tc command on line {shaping[0]['line']} (its device is not a link's)"
                self._notes.lose_shaping(text, device, action)
            else:
                self._notes.add("ignored tc commands for devices that get no link's traffic", device, action)

    def read_direction(self, sender: Mapping[str, Any], receiver: Mapping[str, Any], link: str) -> History[Egress]:
        """Return the states of a direction of a link, given the interfaces that send and receive its traffic."""
        history = read_egress(sender, self._notes, link)
        for part in (self._read_ingress(receiver, link), read_status(sender), read_status(receiver)):
            history = combine(history, part, _join)
        return history

    def _read_ingress(self, receiver: Mapping[str, Any], link: str) -> History[Egress]:
        """Return the states of the device, if any, through which an interface passes its arriving traffic."""
        redirect, later = self._find_redirect(receiver)
        if redirect is None:
            return [State(START, Egress())]
        device = f"{redirect['device']} on {receiver['namespace']}"
        if device in self._used and device in self._devices:
            text = f"cannot import the limit that several interfaces share (line {redirect['line']})"
            self._notes.lose_shaping(text, device, "give each interface its own ifb device")
        self._used.add(device)
        creation = {"options": {}, "line": redirect["line"]}
        ifb = {"name": device, "is_shaped": False, "options": {}, "steps": [creation, *self._devices.get(device, ())]}
        is_redirected = [State(START, True), *later]
        return combine(
            read_egress(ifb, self._notes, link), is_redirected, lambda egress, on: egress if on else Egress()
        )

    def _find_redirect(self, interface: Mapping[str, Any]) -> tuple[_Step | None, History[bool]]:
        """Return the command that sends all arriving traffic to another device, with that `device`.

        Also return the later changes of whether the traffic is redirected.
        """
        has_qdisc = False
        redirect: _Step | None = None
        later: History[bool] = []
        for step in interface.get("ingress", ()):
            words = [word for word in step["tc"] if not word.startswith("-")]
            target, verb = words[:2]
            line = f"line {step['line']}"
            if "delete".startswith(verb):
                if not redirect or not any(step[key] > redirect[key] for key in ("time", "num_workloads")):
                    redirect = None
                elif not step["is_cleanup"]:
                    later.append(State(Moment.of_step(step), False, step["line"]))
                has_qdisc = has_qdisc and "filter".startswith(target)
            elif not "filter".startswith(target):
                has_qdisc = True
            elif not has_qdisc:
                text = f"ignored the tc command on {line} (it fails without an ingress qdisc, as in Mininet)"
                self._notes.add(text, interface["name"], "correct or remove it")
            elif match := _REDIRECTS_ALL.fullmatch(" ".join(words)):
                if step["is_conditional"]:
                    self._notes.add(DEPENDENT_SHAPING, line)
                if later and not step["is_cleanup"]:
                    later.append(State(Moment.of_step(step), True, step["line"]))
                redirect = redirect or {**step, "device": match["device"]}
            elif "mirror" not in words or {"police", "drop", "redirect"}.intersection(words):
                text = f"cannot import the tc command on {line} (it does not redirect all traffic to an ifb device)"
                self._notes.lose_shaping(text, interface["name"], SHAPE_PEER)
        return redirect, later


def _join(first: Egress, second: Egress) -> Egress:
    """Return the equivalent of two shapers in series. The queue builds up at the slower one."""
    if second == Egress():
        return first
    slower = min(first, second, key=lambda egress: egress.channel.rate or math.inf)
    channel = replace(
        slower.channel,
        delay=first.channel.delay + second.channel.delay,
        loss=round(1 - (1 - first.channel.loss) * (1 - second.channel.loss), 12),
        jitter=math.hypot(first.channel.jitter, second.channel.jitter),
    )
    has_delay = first.has_delay or second.has_delay
    return replace(slower, channel=channel, has_delay=has_delay, unsupported=first.unsupported or second.unsupported)
