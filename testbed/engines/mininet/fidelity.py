"""Pre-training check of a network against its plan: all RTTs, and the goodput of each bottleneck port.

TCP cannot saturate a path with loss, jitter or too little bandwidth for ACKs, so only the RTT of such paths is checked.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from testbed.engines.mininet import probe
from testbed.engines.mininet.probe import GoodputResult, Mismatch
from testbed.listing import format_count
from testbed.network.plan import Plan
from testbed.spec.run import FidelityConfig
from testbed.spec.serialisation import serialise


@dataclass(frozen=True)
class ProbeSettings:
    """Measurement settings. The defaults suit virtual time, where there is no CPU contention."""

    num_pings: int = 1
    """Number of pings per host pair. The median RTT is used."""
    max_seconds: float = math.inf
    """Maximum measurement interval of a transfer."""
    max_attempts: int = 1
    """Maximum number of attempts to obtain a measurement within tolerance."""


DEFAULT_SETTINGS = ProbeSettings()


def measure_fidelity(
    net: Any,
    plan: Plan,
    tolerance: FidelityConfig,
    seed: int,
    on_probe: Callable[[], None] = lambda: None,
    settings: ProbeSettings = DEFAULT_SETTINGS,
    goodputs: Sequence[GoodputResult] | None = None,
) -> tuple[dict[str, Any], list[Mismatch]]:
    """Measure a network and compare it with its plan.

    `seed` selects the sampled ports of a large network. `on_probe` is called before each transfer. If
    `goodputs` is given, it replaces the transfers. With ECMP or a user's controller, a copy of the network is measured.

    Returns:
        The contents of `fidelity.json`, and the measurements that are out of tolerance.
    """
    if plan.controller is not None or plan.has_multipath:
        from testbed.engines.mininet.build import build_network
        from testbed.engines.mininet.shaping import apply_shaping
        from testbed.network.planner import plan_probed_network

        routed_plan = plan_probed_network(plan)
        routed = build_network(routed_plan)
        try:
            apply_shaping(routed, routed_plan)
            return measure_fidelity(routed, routed_plan, tolerance, seed, on_probe, settings, goodputs)
        finally:
            routed.stop()
    rtts = probe.measure_rtts(net, plan, min_samples=settings.num_pings)
    flows = list(goodputs or ())
    for pair in probe.select_bottleneck_pairs(plan, tolerance.flows, seed) if goodputs is None else ():
        for _ in range(settings.max_attempts):
            on_probe()
            flow = probe.measure_goodput(net, plan, pair.source, pair.target, max_seconds=settings.max_seconds)
            if not probe.find_mismatches((), (flow,), tolerance):
                break
        flows.append(flow)
    for _ in range(settings.max_attempts - 1):  # retry last, after other processes have finished starting
        if not probe.find_mismatches(rtts, (), tolerance):
            break
        on_probe()
        rtts = probe.measure_rtts(net, plan, min_samples=settings.num_pings)
    mismatches = probe.find_mismatches(rtts, tuple(flows), tolerance)
    record = {
        "round_trips": serialise(rtts),
        "goodputs": serialise(flows),
        "tolerance": serialise(tolerance),
        "degraded": [str(mismatch) for mismatch in mismatches],
    }
    return record, mismatches


def describe_failure(mismatches: Sequence[Mismatch]) -> str:
    """Return the reason why a run stops: a line with the first mismatch and the remedy, and a table of all."""
    problem = f"the network is out of tolerance ({format_count(len(mismatches), 'deviation')}): {mismatches[0]}"
    return f"{problem}; to train on it anyway, use --keep-going\n{probe.format_mismatches(mismatches)}"
