"""Wall-clock time estimates, used to schedule the longest runs first and to predict completion.

A cost model gives a relative estimate from the spec, and finished runs calibrate its scale.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from testbed.engines.memory import get_footprint
from testbed.network.gso import MAX_BURST_TIME, get_gso_max_segs
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.layout import get_layout_path, get_model_bytes

STARTUP_TIME = 3.0
"""Seconds from boot to the start of training."""
PROGRAM_TIME = 30.0
"""Seconds assumed for user programs, for which only the start-up cost is known."""
TIME_PER_PARAM = 1e-9
"""CPU seconds per parameter for the gradient of one sample, assumed for custom models."""
MODEL_TIMES = {
    "softmax": 3e-10, "mlp": 1.4e-10, "lenet": 4e-9, "cnn": 1e-9, "resnet20": 2e-8, "resnet18": 6e-9,
    "mobilenet": 4e-9, "lstm": 8e-9, "transformer": 1e-8,
}  # fmt: skip
"""The same, measured on one core. Convolutions and sequence models use each parameter many times."""
TIME_PER_ACTIVATION_BYTE = 1.5e-9
"""CPU seconds per byte of a custom model's activations, which reflect how often it uses its parameters."""
TIME_PER_STEP = 2e-4
"""Seconds of scheduling and recording per step."""
TARGET_FRACTION = 0.5
"""Fraction of its horizon after which a run with `until_target` is assumed to stop."""
TIME_PER_BYTE = 1e-10
TIME_PER_PACKET = 1.2e-5
"""Seconds per byte, and per GSO packet, sent over an emulated network."""
TIME_PER_SIMULATED_BYTE = 1.5e-10
"""Seconds per byte in the simulator's packet model."""
UTILISATION = 0.3
"""Fraction of the capacity of all ports that an algorithm uses if the network limits it."""
EVAL_COST = 1000
"""Approximate cost of one evaluation, in training samples."""

_activations: dict[Path, int] = {}
"""Activation bytes per sample, by the path of the model's layout. A sweep can have thousands of runs of one model."""


def estimate_runtime(run: RunSpec) -> float:
    """Estimate a run's wall-clock seconds, up to a factor that is roughly constant across similar runs."""
    if run.algorithm.programs:
        return PROGRAM_TIME
    workload, num_workers = run.workload, len(run.network.workers)
    size = get_model_bytes(workload.model, workload.data)
    slowdowns = run.compute.slowdown or (1.0,) * num_workers
    duration = run.horizon.time
    if run.stops_at_target and not run.algorithm.is_control:
        duration *= TARGET_FRACTION
    step_rate = sum(1 / (max(run.compute.step, 1e-3) * factor) for factor in slowdowns)
    steps = duration * step_rate
    rounds = math.inf
    if run.max_rounds is not None:
        rounds = run.max_rounds * num_workers
        steps = min(steps, rounds * run.algorithm.hyper.get("local_steps", 1))
    steps = min(steps, (run.max_samples or math.inf) / workload.batch)
    local_steps = run.algorithm.hyper.get("local_steps")
    if isinstance(local_steps, int) and local_steps > 1:  # a custom algorithm may give it any type
        rounds = min(rounds, steps / local_steps)
    exchanges = 0 if run.algorithm.is_control else min(steps, rounds)
    demand = 2 * exchanges * (size + workload.get_padding(size, size))
    if run.max_rounds or run.max_samples:
        duration = min(duration, steps / step_rate + _estimate_transfer_time(run, demand))
    num_evals = max(1.0, run.horizon.count_intervals(duration))
    samples = workload.batch * steps + EVAL_COST * num_evals * (1 if get_dataset_info(workload.data).classes else 0.1)
    seconds = STARTUP_TIME + steps * TIME_PER_STEP + samples * _estimate_sample_time(run, size)
    if ENGINES[run.engine].real_time:
        return max(seconds, STARTUP_TIME + duration)
    return seconds + _estimate_network_time(run, demand, duration)


def _estimate_sample_time(run: RunSpec, model_bytes: int) -> float:
    """Return the CPU seconds for the gradient of one sample."""
    num_params = model_bytes / 4
    if time_per_param := MODEL_TIMES.get(run.workload.model.removesuffix("-bn")):
        return num_params * time_per_param
    key = get_layout_path(run.workload.model, run.workload.data)
    if key not in _activations:
        _activations[key] = get_footprint(run).activations
    return num_params * TIME_PER_PARAM + _activations[key] * TIME_PER_ACTIVATION_BYTE


def _list_byte_rates(run: RunSpec) -> list[float]:
    return [(channel.rate or 1e9) / 8 for link in run.network.links for channel in (link.forward, link.backward)]


def _estimate_transfer_time(run: RunSpec, demand: float) -> float:
    """Return the virtual seconds that the links need for `demand` bytes."""
    return demand / (UTILISATION * sum(_list_byte_rates(run)) or math.inf)


def _estimate_network_time(run: RunSpec, demand: float, duration: float) -> float:
    """Return the CPU seconds for sending `demand` bytes, or as many as the links carry in `duration` seconds."""
    byte_rates = _list_byte_rates(run)
    if not byte_rates:
        return 0.0
    sent = min(demand, UTILISATION * sum(byte_rates) * duration)
    if ENGINES[run.engine].simulated:
        return sent * TIME_PER_SIMULATED_BYTE if run.simulates_packets else 0.0
    mss = run.network.framing.mss
    max_segments = get_gso_max_segs(run.network, (), run.tcp, payload=run.scaled_payload)
    segments = min(max_segments, max(2, median(byte_rates) * MAX_BURST_TIME / mss))
    packets = sent / (segments * mss)
    return sent * TIME_PER_BYTE + packets * TIME_PER_PACKET


class RuntimePredictor:
    """Wall-clock time predictor, calibrated by finished runs."""

    def __init__(self) -> None:
        self._ratios: dict[tuple[str, str], list[float]] = defaultdict(list)
        self._scales: dict[tuple[str, str], float] = {}
        """Median ratio of measured to estimated time, by engine and algorithm."""

    @property
    def calibrated(self) -> bool:
        """Whether at least one finished run has been recorded."""
        return bool(self._ratios)

    def update(self, run: RunSpec, seconds: float) -> None:
        """Record the measured duration of a finished run."""
        scale = seconds / estimate_runtime(run)
        for key in ((run.engine, run.algorithm.name), (run.engine, "")):
            self._ratios[key].append(scale)
            self._scales[key] = median(self._ratios[key])

    def get_scale(self, run: RunSpec) -> float:
        """Return the calibration factor for a run."""
        return self._scales.get((run.engine, run.algorithm.name)) or self._scales.get((run.engine, "")) or 1.0

    def predict(self, run: RunSpec) -> float:
        """Predict the wall-clock seconds of a run."""
        return estimate_runtime(run) * self.get_scale(run)

    def predict_makespan(self, runs: Sequence[RunSpec], jobs: int) -> float:
        """Predict the total wall-clock seconds of these runs with `jobs` in parallel."""
        return estimate_makespan([self.predict(run) for run in runs], jobs)


def estimate_makespan(durations: Sequence[float], jobs: int) -> float:
    """Return a lower bound on the makespan with `jobs` parallel runs."""
    return max([0.0, sum(durations) / jobs, *durations])
