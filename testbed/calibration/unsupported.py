"""Settings of a network's file that the sim engine's model ignores.

The engine stores them with each run, so that results show what their model left out.
"""

from __future__ import annotations

from dataclasses import replace

from testbed.network.dynamics import Event
from testbed.network.model import Network
from testbed.network.routes import site_paths
from testbed.spec.run import RunSpec

KEY = "left_out"
"""in the `env.json` of a simulated run."""
LOSS = "loss"
BBR = "what losses do to bbr"
"""except for the time until a lost segment arrives"""


def left_out(run: RunSpec) -> list[str]:
    """Return settings that have no effect on a simulated run, named as in its file: ["jitter", "red"]."""
    if not run.sim.slow_start:
        return asked_for(run)
    about_losses = [BBR] if run.tcp.congestion == "bbr" else []
    return [omission for setting in asked_for(run) for omission in (about_losses if setting == LOSS else [setting])]


def asked_for(run: RunSpec) -> list[str]:
    """Return the settings of the run's network that the first version of the model ignored."""
    links = [channel for link in run.network.links for channel in (link.forward, link.backward)]
    channels = links + [site.lan for site in run.network.sites]
    # Not `run.changes`, of which there may be a hundred thousand.
    events = [event for event in run.events if event.numbers.get("at", 0.0) < run.horizon.time]
    losses = [channel.loss for channel in channels] + [event.numbers.get("loss", 0.0) for event in events]
    disciplines = {channel.discipline for channel in channels if channel.rate is not None} - {"fifo"}
    used = {
        LOSS: any(0 < loss < 1 for loss in losses),
        "jitter": any(channel.jitter for channel in channels),
        **dict.fromkeys(sorted(disciplines), True),
        "tcp buffer": run.tcp.buffer is not None,
        "ways round a cut link": run.network.forwarding == "sdn"
        and any(_detour(run.network, event) for event in events),
    }
    return [setting for setting, is_used in used.items() if is_used]


def _detour(network: Network, event: Event) -> bool:
    """Whether the event cuts a link whose ends stay connected over other links."""
    if event.numbers.get("loss") != 1 and "flap" not in event.numbers:
        return False
    cut = {frozenset(ends) for ends in event.links}
    rest = replace(network, links=tuple(link for link in network.links if frozenset((link.a, link.b)) not in cut))
    return any(b in site_paths(rest)[a] for a, b in event.links)
