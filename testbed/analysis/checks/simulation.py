"""Notes on the calibration error of simulated results and on settings that the simulator ignores."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.text.formatting import capitalise, format_signed_percent
from testbed.network.plan import MAX_SITES
from testbed.record.caveat import Caveat, select_caveats
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.sim_limits import DISPLAY_NAMES, LOSS, PACKETS, UNSUPPORTED_KEY, list_packet_level_settings

MAX_ERROR = 0.05
"""Measured error of the simulator above which it is a warning."""
LATENCY_FRACTION = 0.4
"""Fraction of the time that is due to latency, from which one round trip more per message distorts a result."""
INITIAL_WINDOW_BYTES = 10 * 1448
MIN_RTO = 0.2
"""Seconds for which a connection must at least be idle to return to slow start."""
CONFIRM_ACTION = "confirm with --engine virtual"
CALIBRATE_ACTION = f"{CONFIRM_ACTION}, or measure the error with testbed calibrate FILE"


def read_ignored_settings(run: RunSpec, run_dir: Path) -> list[str]:
    """Return the network settings that the simulator ignored in a run, such as ["jitter", "red"].

    The list is read from the run directory. Results that lack the list were produced by a simulator that ignored all
    such settings.
    """
    if ENGINES[run.engine].emulated:
        return []
    try:
        return list(json.loads((run_dir / "env.json").read_text())[UNSUPPORTED_KEY])
    except (OSError, ValueError, KeyError, TypeError):
        return list_packet_level_settings(run)


def list_ignored_settings(results: Results) -> tuple[str, ...]:
    """Return the settings that the simulator ignored in at least one finished run."""
    runs = [(results.specs[str(run.algorithm), int(str(run.seed))], str(run.path)) for run in results.done.itertuples()]
    ignored = [read_ignored_settings(run, Path(run_dir)) for run, run_dir in runs]
    return tuple(dict.fromkeys(setting for settings in ignored for setting in settings))


def format_ignored_settings(settings: Sequence[str]) -> str:
    """Format a note on ignored settings, or return an empty string if there are none."""
    return f"not simulated: {', '.join(DISPLAY_NAMES.get(name, name) for name in settings)}" if settings else ""


def format_sim_caveat(results: Results) -> str:
    """Describe the calibration error and ignored settings, or return an empty string if no run was simulated."""
    ignored = format_ignored_settings(list_ignored_settings(results))
    return "; ".join(filter(None, (str(assess_calibration(results) or ""), ignored)))


def assess_calibration(results: Results) -> Caveat | None:
    """Return the measured simulation error or the reason why it is unknown, or None if no run was simulated."""
    if all(ENGINES[run.engine].emulated for run in results.specs.values()):
        return None
    calibration, caveat = results.calibration, partial(Caveat, "simulation", "warning")
    if results.calibration_doubt:
        return caveat(f"Not calibrated: {results.calibration_doubt}", action="run testbed calibrate again")
    if calibration is None:
        return caveat("Not calibrated against emulation", action="run testbed calibrate")
    parts = []
    kinds = {"target": f"time to {calibration.target_label}", "worker": "worker times", "probe": "bulk probes"}
    for kind, quantity in kinds.items():
        worst = calibration.find_max_error(kind, results.algorithms)
        if worst is None:
            continue
        if worst.error is None:
            engine = "virtual" if worst.sim is None else "sim"
            parts.append(f"{quantity} of {worst.label} available only on the {engine} engine")
        else:
            parts.append(f"{quantity} off by up to {format_signed_percent(worst.error)}")
    return caveat(f"Compared with emulation (seed {calibration.seed}): " + ", ".join(parts))


def find_sim_caveats(results: Results, ignored: Sequence[str]) -> Iterator[Caveat]:
    """Yield a note that times are simulated, and warnings for a measured or likely error and ignored settings."""
    if (status := assess_calibration(results)) is None:
        return
    use_emulation = "use --engine virtual"
    measure_error = CALIBRATE_ACTION
    if any(len(run.network.sites) > MAX_SITES for run in results.specs.values()):
        use_emulation = measure_error = f"compare with --engine virtual on a network of at most {MAX_SITES} sites"
    if text := format_ignored_settings([setting for setting in ignored if setting != PACKETS]):
        yield Caveat("simulation", "warning", capitalise(text), action=use_emulation)
    status = replace(status, text=f"Simulated times. {status.text}")
    if results.calibration_doubt:
        yield status
    elif _has_measured_error(results):
        yield replace(status, action=CONFIRM_ACTION)
    else:
        yield replace(status, severity="note", action="")
    is_calibrated = results.calibration is not None and not results.calibration_doubt
    if not is_calibrated and (cause := _describe_likely_error(results, ignored)):
        yield Caveat("simulation", "warning", cause, action=measure_error)


def list_slow_start_restarts(results: Results) -> list[str]:
    """Return the algorithms that mostly send large messages on connections that have returned to slow start."""
    labels = {label for (label, _), run in results.specs.items() if run.tcp.slow_start_after_idle}
    large = results.messages[results.messages["bytes"] > INITIAL_WINDOW_BYTES].sort_values("sent")
    previous_arrival = large.groupby(["algorithm", "seed", "source", "target"], observed=True)["arrived"].shift()
    pauses = (large["sent"] - previous_arrival).groupby(large["algorithm"], observed=True).median()
    return sorted(labels.intersection(pauses.index[pauses > MIN_RTO]))


def _has_measured_error(results: Results) -> bool:
    """Return whether the calibration found a large error in the algorithms' times, or else in those of the probes."""
    if results.calibration is None:
        return False
    target, worker, probe = (
        results.calibration.find_max_error(kind, results.algorithms) for kind in ("target", "worker", "probe")
    )
    rows = [target, worker] if target or worker else [probe]
    return any(row.error is None or abs(row.error) > MAX_ERROR for row in rows if row)


def _describe_likely_error(results: Results, ignored: Sequence[str]) -> str:
    """Name a known cause of simulation error that applies to the runs. The figures are from docs/fidelity.md."""
    run = next(iter(results.specs.values()))
    if not run.sim.slow_start:
        return "The simulation omits TCP (sim.slow_start is false), so transfers can be much too fast"
    if PACKETS in ignored or not run.simulates_packets:
        return "The simulator used its flow model, whose times are typically 5% off, and 50% in one case of 20"
    if (results.links["drops"] > 0).any():
        return "Queues dropped packets, so simulated times are off: typically by 2%, but by 35% in one case of 20"
    if LOSS in list_packet_level_settings(run):
        return "Links lose packets at random, so simulated times can be off, most of all those of short transfers"
    return ""


def check_simulation(comparison: Checked) -> Iterator[Caveat]:
    """Report the error of simulated times, and the settings that the simulator ignored."""
    results = comparison.results
    caveats = list(find_sim_caveats(results, comparison.ignored_settings))
    yield from caveats
    if not caveats or select_caveats(caveats) or results.calibration:  # emulated, warned of already, or measured
        return
    labels = []
    for label in list_slow_start_restarts(results):
        bottleneck = comparison.bottlenecks.get(label)
        if bottleneck and bottleneck.cause == "latency" and bottleneck.fraction >= LATENCY_FRACTION:
            labels.append(label)
    if labels:
        names = name_algorithms(comparison, *labels)
        text = f"Slow start limits {names}, so each simulated message can be a round trip off"
        yield Caveat("simulation", "warning", text, tuple(labels), CONFIRM_ACTION)
