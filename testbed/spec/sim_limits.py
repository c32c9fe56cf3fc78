"""Detection of network settings that the sim engine does not model.

The engine stores their labels with each run, so that reports can list them.
"""

from testbed.network.dynamics import may_reroute
from testbed.spec.run import RunSpec

UNSUPPORTED_KEY = "left_out"
"""Key of the unsupported settings in the `env.json` of a simulated run."""
LOSS, BUFFER, PACKETS = "loss", "tcp buffer", "packets"
BBR, REROUTING = "what losses do to bbr", "ways round a cut link"
"""Frozen identifiers in stored results. Of BBR's loss response, only the retransmission delay is modelled."""
DISPLAY_NAMES = {
    BBR: "BBR loss response",
    REROUTING: "rerouting after link failure",
    "dctcp": "dctcp (replaced by reno)",
    PACKETS: "individual packets (flow model)",
}
"""User-facing text for stored labels. All other labels are displayed unchanged."""


def list_unsupported(run: RunSpec) -> list[str]:
    """Return the labels of the settings that a simulated run ignores, such as ["jitter", "red"]."""
    labels = [label for label in list_packet_level_settings(run) if label != BUFFER]
    if run.simulates_packets:
        return [label for label in labels if label != LOSS]
    labels += run.network.list_packet_settings()
    if not run.sim.slow_start:
        return labels
    labels = [BBR if label == LOSS else label for label in labels if label != LOSS or run.tcp.congestion == "bbr"]
    return [*labels, PACKETS]


def list_packet_level_settings(run: RunSpec) -> list[str]:
    """Return the labels of the run's settings that a flow model without congestion windows ignores."""
    links = [channel for link in run.network.links for channel in (link.forward, link.backward)]
    channels = links + [site.lan for site in run.network.sites]
    # Avoid expanding `run.changes`, which can have 100,000 entries.
    events = [event for event in run.events if event.numbers.get("at", 0.0) < run.horizon.time]
    losses = [channel.loss for channel in channels] + [event.numbers.get("loss", 0.0) for event in events]
    losses += [loss for event in events for _, loss in event.series.get("loss", ())]
    disciplines = {channel.qdisc for channel in channels if channel.rate is not None} - {"fifo"}
    used = {
        LOSS: any(0 < loss < 1 for loss in losses),
        "jitter": any(channel.jitter for channel in channels) or any(e.numbers.get("jitter") for e in events),
        **dict.fromkeys(sorted(disciplines), True),
        "ecn": run.network.has_ecn,
        "dctcp": run.tcp.congestion == "dctcp",
        BUFFER: run.tcp.buffer is not None,
        REROUTING: may_reroute(run.network, events),
    }
    return [setting for setting, is_used in used.items() if is_used]
