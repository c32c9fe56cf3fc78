"""The end of a run whose length is given in samples or epochs.

With a time limit, the run ends with its last sample. Without one, it ends with the model that includes that sample.
"""

from collections.abc import Callable

from testbed.compute.backend import ComputeBackend
from testbed.spec.run import RunSpec

OVERSHOOT = 1.1
"""Multiple of the limit from which a model is awaited only as long as the last round may be incomplete."""


class SampleLimit:
    """A node's view of `horizon.samples`. Each method that returns a Boolean says whether the run ends."""

    def __init__(self, run: RunSpec, backend: ComputeBackend) -> None:
        self._limit = run.max_samples or 0
        self._backend = backend
        self.awaits_model = bool(run.horizon.open_end and self._limit)
        self.round_size = 0
        """Most samples that this node is known to process in a round."""
        self.count_included: Callable[[int], float] | None = None
        """Function that returns the samples behind a version, if some workers may have begun the next round."""
        self.own_samples = 0
        self._round_start = 0
        self._excess = 0
        self._has_late_model = False

    def _is_reached(self, factor: float = 1.0) -> bool:
        return bool(self._limit) and self._backend.num_processed >= factor * self._limit

    def on_vector(self) -> None:
        """Note the arrival of a model or an update. A round lasts at least from one to the next."""
        self.round_size = max(self.round_size, self.own_samples - self._round_start)
        self._round_start = self.own_samples

    def start_job(self, samples: int) -> bool:
        """Count a job, and give up on an algorithm that keeps training without submitting a model."""
        self.own_samples += samples
        if not (self.awaits_model and self._is_reached()):
            return False
        is_overdue = self._excess > max(self.round_size, samples)
        self._excess += samples
        return is_overdue and self._is_reached(OVERSHOOT)

    def finish_job(self) -> bool:
        return not self.awaits_model and self._is_reached()

    def submit_model(self, version: int, is_replica: bool) -> bool:
        """Accept a model as the last, unless it predates the last round or other replicas still lack that round."""
        if not (self.awaits_model and self._is_reached()):
            return False
        if self.count_included is not None and round(self.count_included(version)) < self._limit:
            self.count_included = None  # an estimate may prolong the run only once
            return False
        if self._has_late_model or not is_replica:
            return True
        self._has_late_model = True
        return self._backend.get_oldest_round() != version - 1
