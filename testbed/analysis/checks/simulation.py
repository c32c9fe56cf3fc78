"""The error of simulated times, and the settings that the simulator ignores."""

import json
import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from testbed.analysis.checks.checked import Checked
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.inference.control import find_winning_control
from testbed.analysis.text.formatting import capitalise, format_signed_percent
from testbed.network.plan import MAX_SITES
from testbed.record.annotations.calibration import Calibration
from testbed.record.caveat import Caveat
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.sim_limits import (
    BUFFER,
    DISPLAY_NAMES,
    PACKETS,
    UNSUPPORTED_KEY,
    list_packet_level_settings,
    list_unsupported,
)

MAX_ERROR = 0.05
"""Measured error of the simulator above which it is a warning."""
CONFIRM_ACTION = "confirm with --engine virtual"
PACKET_MODEL_ERROR = 0.22
"""Relative error against emulation that 95% of the cases of `benchmarks/sim_error.py` stay within."""
FLOW_MODEL_ERROR = 0.40
"""The same for the flow model, in `benchmarks/differential.py`."""


def read_ignored_settings(run: RunSpec, run_dir: Path) -> list[str]:
    """Return the network settings that the simulator ignored in a run, such as ["jitter", "red"].

    The list is read from the run directory. Results that lack the list were produced by a simulator that ignored all
    such settings.
    """
    if ENGINES[run.engine].emulated:
        return []
    try:
        return list(json.loads((run_dir / "env.json").read_text())[UNSUPPORTED_KEY])
    except OSError, ValueError, KeyError, TypeError:
        return list_packet_level_settings(run)


def list_ignored_settings(results: Results) -> tuple[str, ...]:
    """Return the settings that the simulator ignored in at least one finished run."""
    ignored = []
    for label, seed, path in results.done[["algorithm", "seed", "path"]].itertuples(index=False):
        ignored += read_ignored_settings(results.specs[label, seed], Path(path))
    return tuple(dict.fromkeys(ignored))


def format_ignored_settings(settings: Sequence[str]) -> str:
    """Format a note on ignored settings, or return an empty string if there are none."""
    if not settings:
        return ""
    return "not simulated: " + ", ".join(DISPLAY_NAMES.get(name, name) for name in settings)


def format_sim_caveat(results: Results) -> str:
    """Describe the calibration error and ignored settings, or return an empty string if no run was simulated."""
    ignored = format_ignored_settings(list_ignored_settings(results))
    return "; ".join(filter(None, (str(assess_calibration(results) or ""), ignored)))


def assess_calibration(results: Results) -> Caveat | None:
    """Return the measured simulation error or the reason why it is unknown, or None if no run was simulated."""
    if _find_simulated_run(results) is None:
        return None
    if results.calibration_doubt:
        text = f"Not calibrated: {results.calibration_doubt}"
        return Caveat("simulation", "warning", text, action="run testbed calibrate again")
    if results.calibration is None:
        return Caveat("simulation", "warning", "Not calibrated against emulation", action="run testbed calibrate")
    return Caveat("simulation", "warning", _describe_calibration(results.calibration, results.algorithms))


def _describe_calibration(calibration: Calibration, labels: Sequence[str]) -> str:
    parts = []
    quantities = {"target": f"time to {calibration.target_label}", "worker": "worker times", "probe": "bulk probes"}
    for kind, quantity in quantities.items():
        worst = calibration.find_max_error(kind, labels)
        if worst is None:
            continue
        if worst.error is None:
            engine = "virtual" if worst.sim is None else "sim"
            parts.append(f"{quantity} of {worst.label} available only on the {engine} engine")
        else:
            parts.append(f"{quantity} off by up to {format_signed_percent(worst.error)}")
    return f"Compared with emulation (seed {calibration.seed}): " + ", ".join(parts)


def find_sim_caveats(
    results: Results, ignored: Sequence[str], contenders: Sequence[AlgorithmSummary] = (), has_stall: bool = False
) -> Iterator[Caveat]:
    """Yield a warning about ignored settings, if any, and one statement of the simulator's error.

    Args:
        results: The runs.
        ignored: Labels of the settings that the simulator ignored.
        contenders: The algorithms that could win, fastest first.
        has_stall: Whether a stalled TCP connection takes much of a time to target.
    """
    run = _find_simulated_run(results)
    if run is None:
        return
    yield from describe_ignored_settings(run, ignored)

    error, source = estimate_error(results, run, ignored)
    if has_stall and (results.calibration is None or results.calibration_doubt):
        error = math.inf
        source = "Their error is unknown, because emulation may stall in other seeds"
    text = f"Simulated times. {source}"
    action = _suggest_emulation(run, CONFIRM_ACTION)
    if not run.sim.slow_start and run.tcp.buffer:  # the other engines have only TCP
        action = "treat the times as lower bounds"
    is_routine = results.calibration is None  # the error is that of the benchmarks
    if results.calibration_doubt:
        yield Caveat("simulation", "warning", text, action="run testbed calibrate again")
    elif math.isinf(error):
        yield Caveat("simulation", "warning", text, action=action)
    elif _could_change_winner(contenders, error):
        text += ". An error of that size could change the winner"
        yield Caveat("simulation", "warning", text, action=action, is_routine=is_routine)
    elif results.calibration and error > MAX_ERROR:
        yield Caveat("simulation", "warning", text, action=action)
    else:
        yield Caveat("simulation", "note", text, is_routine=is_routine)


def describe_ignored_settings(run: RunSpec, ignored: Sequence[str]) -> Iterator[Caveat]:
    """Yield one warning for the settings with these labels, which the simulator ignores in a run."""
    settings = [setting for setting in ignored if setting != PACKETS]
    if not settings:
        return
    action = _suggest_emulation(run, "use --engine virtual")
    packet_run = replace(run, sim=replace(run.sim, model="packet", slow_start=True))
    if not run.simulates_packets and not list_unsupported(packet_run):
        action = 'use "sim: {model: packet}"'
        if not run.sim.slow_start:
            action += " without slow_start"
    yield Caveat("simulation", "warning", capitalise(format_ignored_settings(settings)), action=action)


def _suggest_emulation(run: RunSpec, action: str) -> str:
    """Return `action`, unless the network is too large to emulate."""
    if len(run.network.sites) > MAX_SITES:
        return f"compare with --engine virtual on a network of at most {MAX_SITES} sites"
    return action


def estimate_error(results: Results, run: RunSpec, ignored: Sequence[str]) -> tuple[float, str]:
    """Return the relative error of the times, which is infinite if unknown, and a sentence with its source."""
    calibration = results.calibration
    if calibration and not results.calibration_doubt:
        labels = results.algorithms
        return _get_calibrated_error(calibration, labels), _describe_calibration(calibration, labels)
    if not run.sim.slow_start and run.tcp.buffer and BUFFER not in ignored:
        return math.inf, "The transport is lossless with a fixed window: a stand-in for RDMA, without DCQCN or PFC"
    if not run.sim.slow_start:
        return math.inf, "The simulation omits TCP (sim.slow_start is false), so transfers can be much too fast"
    error, text = describe_benchmark_error(uses_flows=PACKETS in ignored or not run.simulates_packets)
    if results.calibration_doubt:
        text += f" ({results.calibration_doubt})"
    return error, text


def describe_benchmark_error(*, uses_flows: bool) -> tuple[float, str]:
    """Return the relative error of the flow model or the packet model in benchmarks, and a sentence that states it."""
    if uses_flows:
        return FLOW_MODEL_ERROR, f"Not calibrated; the flow model is usually within {FLOW_MODEL_ERROR:.0%} of emulation"
    return PACKET_MODEL_ERROR, f"Not calibrated; usually within {PACKET_MODEL_ERROR:.0%} of emulation"


def _get_calibrated_error(calibration: Calibration, labels: Sequence[str]) -> float:
    """Return the largest error in the algorithms' times, or else in those of the probes."""
    rows = [calibration.find_max_error(kind, labels) for kind in ("target", "worker")]
    if not any(rows):
        rows = [calibration.find_max_error("probe")]
    error = 0.0
    for row in filter(None, rows):
        if row.error is None:  # the event occurred on only one engine
            return math.inf
        error = max(error, abs(row.error))
    return error


def _could_change_winner(contenders: Sequence[AlgorithmSummary], error: float) -> bool:
    """Return whether another algorithm could be the fastest if each time were off by up to the fraction `error`.

    A simulated time t stands for an emulated one between t / (1 + error) and t / (1 - error).
    """
    if len(contenders) < 2:
        return False
    winner, *rivals = contenders
    if math.isinf(winner.time.value):
        return False
    rival_time = min(rival.bounds.value for rival in rivals)  # a lower bound if it missed the target
    return rival_time * (1 - error) < winner.time.value * (1 + error)


def check_simulation(comparison: Checked) -> Iterator[Caveat]:
    """Report the error of simulated times, and the settings that the simulator ignored."""
    if _find_simulated_run(comparison.results):
        contenders = _list_contenders(comparison)
        has_stall = bool(comparison.tcp_stalls)
        yield from find_sim_caveats(comparison.results, comparison.ignored_settings, contenders, has_stall)


def _find_simulated_run(results: Results) -> RunSpec | None:
    return next((run for run in results.specs.values() if ENGINES[run.engine].simulated), None)


def _list_contenders(comparison: Checked) -> list[AlgorithmSummary]:
    """Return a winning control and the ranked algorithms, except those that diverged or stalled before the target."""
    if len(comparison.results.algorithms) < 2:  # the figure of a single run needs no ranking
        return []
    contenders = []
    for label, row in comparison.ranking.items():
        incidents = comparison.incidents.get(label, Incidents())
        has_failed = not row.num_reached and (incidents.divergences or incidents.stalls)
        if row.is_ranked and not has_failed:
            contenders.append(row)
    if not comparison.results.lacks_dataset and (control := find_winning_control(comparison.ranking.values())):
        contenders.insert(0, control)
    return contenders
