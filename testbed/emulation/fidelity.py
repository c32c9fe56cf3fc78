"""Check a network against its plan before training: every round trip, and the goodput of every bottleneck port.

TCP does not fill a path with loss or jitter, so there only the round trip is compared.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from testbed.emulation import probe
from testbed.emulation.probe import Disagreement
from testbed.network.plan import Plan
from testbed.spec.run import Fidelity
from testbed.spec.serialisation import to_plain


@dataclass(frozen=True)
class ProbeSettings:
    """How thoroughly a network is measured. The defaults suit a guest, where no measurement competes for a CPU."""

    echoes: int = 1
    """per pair of hosts; the median is used."""
    max_seconds: float = math.inf
    """longest measured part of each transfer."""
    attempts: int = 1
    """at most, for each transfer and for the round trips, until they are within the tolerance."""


DEFAULT_SETTINGS = ProbeSettings()


def measure(
    net: Any,
    plan: Plan,
    tolerance: Fidelity,
    seed: int,
    on_probe: Callable[[], None] = lambda: None,
    settings: ProbeSettings = DEFAULT_SETTINGS,
) -> tuple[dict[str, Any], list[Disagreement]]:
    """Measure the network; return the content of `fidelity.json` and the disagreements with the plan.

    The content is the measurements, the tolerances and a sentence for each disagreement. `seed` chooses which ports are
    measured if there are many. `on_probe` is called before each transfer.
    """
    trips = probe.round_trips(net, plan, least=settings.echoes)
    flows = []
    for pair in probe.bottleneck_pairs(plan, tolerance.flows, seed):
        for _ in range(settings.attempts):
            on_probe()
            flow = probe.goodput(net, plan, pair.source, pair.target, max_seconds=settings.max_seconds)
            if not probe.disagreements((), (flow,), tolerance):
                break
        flows.append(flow)
    for _ in range(settings.attempts - 1):  # by now, other programs that were starting up have settled
        if not probe.disagreements(trips, (), tolerance):
            break
        on_probe()
        trips = probe.round_trips(net, plan, least=settings.echoes)
    faults = probe.disagreements(trips, tuple(flows), tolerance)
    record = {
        "round_trips": to_plain(trips),
        "goodputs": to_plain(flows),
        "tolerance": to_plain(tolerance),
        "degraded": [str(fault) for fault in faults],
    }
    return record, faults
