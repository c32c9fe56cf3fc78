"""Detection of a buffer that training updates, and on which the model's outputs depend.

Workers share one module and send only its parameters, so such a buffer can be neither kept nor combined.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import cycle, islice

import torch

from testbed.usercode.errors import UserCodeError
from testbed.workload.backends.own_rngs import OwnRngs
from testbed.workload.backends.pytorch import TorchBackend, convert_batch
from testbed.workload.batch_reader import BatchReader
from testbed.workload.seeding import seed_global_rngs
from testbed.workload.steps.calling import list_outputs
from testbed.workload.steps.observation import perturb_parameters
from testbed.workload.steps.step import Batch

type Values = Mapping[str, torch.Tensor]
NUM_STEPS = 3
LATE_STEP = 10**6
"""A step after any warm-up. It is a multiple of the usual periods of an update."""
NOISE_SCALE = 0.1
"""Noise on the parameters, without which a moving average of them would not move."""
TOLERANCE = 1e-6
"""Relative change of an output that counts as rounding."""
FAILURES = (UserCodeError, RuntimeError)


def find_trained_buffer(backend: TorchBackend, reader: BatchReader) -> str:
    """Return the name of such a buffer, or an empty string. The model is unusable afterwards."""
    if not backend.buffers.list_other_buffers():
        return ""
    with perturb_parameters(backend.module, scale=NOISE_SCALE), suppress(*FAILURES):
        name = _Trial(backend, reader).run()
        if name or backend.trainer is None:
            return name
        backend.trainer.training_samples = backend.trainer.evaluation_samples = LATE_STEP
        return _Trial(backend, reader).run()
    return ""


class _Trial:
    """Training steps in which no buffer is reset."""

    def __init__(self, backend: TorchBackend, reader: BatchReader) -> None:
        self._step, self._buffers = backend.step, backend.buffers
        self._statistics = backend.buffers.get_statistics()
        self._own_rngs = OwnRngs(backend.module)
        self._probe = backend.sample
        # The batches are as small as the sample, since a large model has few steps per second.
        parts = (reader.read_spread(2 * NUM_STEPS, slice(step, None, NUM_STEPS)) for step in range(NUM_STEPS))
        self._batches: Iterator[Batch] = cycle([convert_batch(backend.step.info, part) for part in parts])

    def run(self) -> str:
        self._buffers.reset()
        initial = self._copy_buffers()
        self._load(self._buffers.first_updates)  # the model may write a buffer only once
        first = self._train(1)
        if not _list_changed(initial, first):
            return ""
        second = self._train(1)
        trained = self._train(NUM_STEPS - 2)
        if name := self._find_cause(initial, trained):
            return name
        # A counter may end a warm-up or trigger an update much later.
        counters = [name for name in _list_changed(first, second) if _counts_steps(first, second, trained, name)]
        self._load({name: initial[name] + (LATE_STEP - 1) * (second[name] - first[name]) for name in counters})
        return self._find_cause(initial, self._train(2)) if counters else ""

    def _copy_buffers(self) -> Values:
        return {name: buffer.detach().clone() for name, buffer in self._buffers.list_other_buffers().items()}

    def _load(self, values: Values) -> None:
        for name, value in values.items():
            owner, _, attribute = name.rpartition(".")
            setattr(self._step.module.get_submodule(owner), attribute, value.clone())

    def _train(self, steps: int) -> Values:
        for batch in islice(self._batches, steps):
            with suppress(*FAILURES):  # a Lightning module may skip a batch
                self._step.compute_loss(self._step.run_copy(batch)).backward()
        return self._copy_buffers()

    def _find_cause(self, initial: Values, trained: Values) -> str:
        """Return a buffer whose initial value gives other outputs than its trained one."""
        changed = [name for name in _list_changed(initial, trained) if name in initial]
        expected = self._observe(trained)
        noise = _measure_change(expected, self._observe(trained))  # from a GPU, or from state that is no buffer
        cause = ""
        # Two buffers may have an effect only together, as a flag and the values that it guards do.
        for names in [changed, *([name] for name in reversed(changed) if len(changed) > 1)]:
            with suppress(*FAILURES):  # an outdated cache may not fit
                outputs = self._observe({**trained, **{name: initial[name] for name in names}})
                if _measure_change(expected, outputs) > TOLERANCE + 10 * noise:
                    cause = names[0]
            if not cause:
                break
        self._load(trained)
        return cause

    def _observe(self, values: Values) -> list[torch.Tensor]:
        """Return the outputs in evaluation and in training, and the loss, for some values of the buffers."""
        with self._buffers.evaluation_mode():
            outputs = self._run(values)
        return outputs + self._run(values)

    def _run(self, values: Values) -> list[torch.Tensor]:
        self._buffers.reset()
        self._load(values)
        self._buffers.set_statistics(self._statistics)
        self._own_rngs.restore()
        with seed_global_rngs(0):
            result = self._step.run_copy(self._probe)
            loss = self._step.compute_loss(result)
        return [tensor.detach().double() for tensor in list_outputs([result.predictions, loss]).values()]


def _list_changed(before: Values, after: Values) -> list[str]:
    return [name for name, value in after.items() if name not in before or not torch.equal(value, before[name])]


def _counts_steps(first: Values, second: Values, third: Values, name: str) -> bool:
    if any(name not in values or values[name].numel() != 1 for values in (first, second, third)):
        return False
    return third[name].item() - second[name].item() == second[name].item() - first[name].item()


def _measure_change(first: list[torch.Tensor], second: list[torch.Tensor]) -> float:
    """Return the largest difference between two lists of outputs, relative to the size of each."""
    changes = [(one - other).norm() / one.norm().clamp(min=1e-12) for one, other in zip(first, second, strict=True)]
    return max(float(change.nan_to_num()) for change in changes)
