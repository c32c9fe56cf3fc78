"""Wall-clock time estimates, used to schedule the longest runs first and to predict completion.

A cost model gives a relative estimate from the spec, and finished runs calibrate its scale.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import median

from testbed.engines.estimates.memory import get_footprint
from testbed.engines.estimates.work_estimate import Work, count_work, get_message_bytes
from testbed.engines.estimates.workload_timing import WorkloadTiming
from testbed.network.gso import MAX_BURST_TIME, get_gso_max_segs
from testbed.spec.engines import ENGINES
from testbed.spec.horizon import ADAPTIVE
from testbed.spec.run import RunSpec
from testbed.workload.backends.base import can_keep_vectors_on_device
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
TIME_PER_MODEL_BYTE = 1e-9
"""Seconds per byte of the model for copying and averaging it in an exchange."""
TARGET_FRACTION = 0.5
"""Fraction of its horizon after which a run with `until_target` is assumed to stop."""
TIME_PER_BYTE = 1e-10
TIME_PER_PACKET = 1.2e-5
"""Seconds per byte, and per GSO packet, sent over an emulated network."""
TIME_PER_MESSAGE = 4.5e-4
"""Seconds for the system calls and wake-ups of one message in a guest, whatever its size."""
TIME_PER_REQUEST = 8e-4
"""Seconds for passing a worker's request from a guest to a compute process, and its result back."""
TIME_PER_SIMULATED_BYTE = 1.5e-10
"""Seconds per byte in the simulator's packet model."""
TIME_PER_SIMULATED_MESSAGE = 2e-5
"""Seconds for simulating, storing and analysing one message, whatever its size."""
UTILISATION = 0.3
"""Fraction of the capacity of all ports that an algorithm uses if the network limits it."""
EVAL_COST = 1000
"""Approximate cost of one evaluation, in training samples."""
ADAPTIVE_FRACTION = 0.4
"""Fraction of the test set that an adaptive evaluation is assumed to read."""

_activations: dict[Path, int] = {}
"""Activation bytes per sample, by the path of the model's layout. A sweep can have thousands of runs of one model."""


def estimate_runtime(run: RunSpec) -> float:
    """Estimate a run's wall-clock seconds, up to a factor that is roughly constant across similar runs."""
    if run.stops_at_target and not run.algorithm.is_isolated:
        run = replace(run, horizon=replace(run.horizon, time=TARGET_FRACTION * run.horizon.time))
    return estimate_full_runtime(run)


def estimate_full_runtime(run: RunSpec, timing: WorkloadTiming | None = None) -> float:
    """Estimate the wall-clock seconds of a run that continues to its horizon. Without a `timing`, this is rough."""
    if run.algorithm.programs:
        return PROGRAM_TIME
    work = count_work(run)
    size = get_model_bytes(run.workload.model, run.workload.data)
    timing = timing or _guess_timing(run, size)
    seconds = STARTUP_TIME + timing.setup + work.steps * (TIME_PER_STEP + timing.step)
    if not can_keep_vectors_on_device(run):  # a GPU copies and averages a model in a fraction of a step
        seconds += work.exchanges * size * TIME_PER_MODEL_BYTE
    seconds += _estimate_evaluation_time(run, work, timing)
    if ENGINES[run.engine].real_time:
        return max(seconds, STARTUP_TIME + work.duration)
    if ENGINES[run.engine].simulated:
        seconds += work.messages * TIME_PER_SIMULATED_MESSAGE
    else:
        seconds += work.messages * TIME_PER_MESSAGE
        seconds += work.requests * TIME_PER_REQUEST
    return seconds + _estimate_network_time(run, 2 * work.exchanges * get_message_bytes(run), work.duration)


def _estimate_evaluation_time(run: RunSpec, work: Work, timing: WorkloadTiming) -> float:
    num_workers = len(run.network.workers)
    whole = timing.calibration + timing.evaluation
    if run.horizon.evaluation != ADAPTIVE:
        return (work.evaluations + work.replica_evaluations * num_workers) * whole
    # Replicas share a subsample. Only the last models are sure to see the whole test set.
    subsampled = timing.calibration + ADAPTIVE_FRACTION * timing.evaluation
    num_last = 1 + num_workers if work.replica_evaluations else 1
    return (work.evaluations + work.replica_evaluations) * subsampled + num_last * whole


def _guess_timing(run: RunSpec, model_bytes: int) -> WorkloadTiming:
    sample_time = _estimate_sample_time(run, model_bytes)
    evaluation = EVAL_COST * sample_time * (1 if get_dataset_info(run.workload.data).num_classes else 0.1)
    if run.workload.training_metrics:  # their sample is at least as large as the test set
        evaluation *= 2
    return WorkloadTiming(setup=0.0, step=run.workload.batch_size * sample_time, evaluation=evaluation, calibration=0.0)


def _estimate_sample_time(run: RunSpec, model_bytes: int) -> float:
    """Return the CPU seconds for the gradient of one sample."""
    num_params = model_bytes / 4
    if time_per_param := MODEL_TIMES.get(run.workload.model.removesuffix("-bn")):
        return num_params * time_per_param
    key = get_layout_path(run.workload.model, run.workload.data)
    if key not in _activations:
        footprint = get_footprint(run)
        _activations[key] = max(footprint.activations, footprint.largest_activation)  # frozen layers save none
    return num_params * TIME_PER_PARAM + _activations[key] * TIME_PER_ACTIVATION_BYTE


def _list_byte_rates(run: RunSpec) -> list[float]:
    return [(channel.rate or 1e9) / 8 for link in run.network.links for channel in (link.forward, link.backward)]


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
        self.finished: list[tuple[RunSpec, float]] = []
        """The recorded runs, with their measured seconds."""
        self._ratios: dict[tuple[str, str], list[float]] = defaultdict(list)
        self._scales: dict[tuple[str, str], float] = {}
        """Median ratio of measured to estimated time, by engine and algorithm."""

    @property
    def calibrated(self) -> bool:
        """Whether at least one finished run has been recorded."""
        return bool(self._ratios)

    def update(self, run: RunSpec, seconds: float) -> None:
        """Record the measured duration of a finished run."""
        self.finished.append((run, seconds))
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
