"""The settings that PyTorch's schedulers give each parameter group at each step.

The schedulers belong to optimisers that never train. Their settings thus follow the samples of all workers, and do not
restart when an algorithm resets its optimiser. They are recorded, since workers ask for steps in any order.
"""

import math
import warnings
from array import array
from collections.abc import Iterator
from typing import Any

from torch.optim.lr_scheduler import OneCycleLR

from testbed.spec.run import Workload
from testbed.spec.training import OWN_OPTIMISER
from testbed.usercode.errors import UserCodeError
from testbed.workload.steps.lightning_trainer import Configuration, SchedulerConfig
from testbed.workload.torch_optim.factory import attribute_errors, list_groups

MIN_FACTOR = 1e-12
"""Lower bound of `get_factor`, since algorithms may divide by the learning rate."""


def list_nominal_rates(configuration: Configuration) -> list[float]:
    """Return the rate of each group before any schedule. For `OneCycleLR`, that is its highest."""
    groups = list_groups(configuration.optimisers)
    return [float(group.get("max_lr", group.get("initial_lr", group["lr"]))) for group in groups]


class Schedule:
    """The recorded settings of a configuration's groups."""

    def __init__(self, workload: Workload, configuration: Configuration, step_size: int, epoch_size: int) -> None:
        """Create a schedule. The sizes are those of one step of every worker, and of an epoch, in samples."""
        self._workload = workload
        self._schedulers = configuration.schedulers
        self._step_size, self._epoch_size = step_size, epoch_size
        self._groups = list_groups(configuration.optimisers)
        self._peaks = list_nominal_rates(configuration)
        self.lr = workload.lr
        """The rate at which the groups have the rates that the user's code gave them."""
        if workload.optimiser == OWN_OPTIMISER:
            self.lr = next(filter(None, self._peaks), 0.0)
        self._values: dict[tuple[int, str], array[float]] = {}
        """The values at each step, by group and key. A setting is recorded from its first change."""
        self._first = {(index, key): value for index, key, value in self._read_settings()}
        self._num_steps = 1
        self._error: UserCodeError | None = None
        self._num_calls = [0] * len(self._schedulers)

    def _read_settings(self) -> Iterator[tuple[int, str, tuple[float, ...]]]:
        for index, group in enumerate(self._groups):
            for key, value in group.items():
                if key == "lr":
                    yield index, key, (max(0.0, float(value)),)
                elif isinstance(value, int | float) and not isinstance(value, bool):
                    yield index, key, (float(value),)
                elif key == "betas" and None not in value:
                    yield index, key, tuple(map(float, value))

    def _advance_to(self, step: int) -> None:
        if step < self._num_steps:
            return
        if self._error is not None:
            raise self._error
        with warnings.catch_warnings(action="ignore"):  # that the optimisers have taken no step
            try:
                while self._num_steps <= step:
                    self._advance()
            except UserCodeError as error:
                self._error = error
                raise

    def _advance(self) -> None:
        with attribute_errors(self._workload, f"step {self._num_steps:,} of the scheduler"):
            for index, config in enumerate(self._schedulers):
                while self._num_calls[index] < self._count_calls(config):
                    config.scheduler.step()
                    self._num_calls[index] += 1
        self._record()
        self._num_steps += 1

    def _count_calls(self, config: SchedulerConfig) -> int:
        """Return how often a scheduler is called before the next step."""
        count = self._num_steps
        if config.interval == "epoch":
            count = count * self._step_size // self._epoch_size
        count //= config.frequency
        if isinstance(config.scheduler, OneCycleLR):  # it raises an error after its last step
            return min(count, config.scheduler.total_steps - 1)
        return count

    def _record(self) -> None:
        for index, key, value in self._read_settings():
            if (index, key) in self._values:
                self._values[index, key].extend(value)
            elif (first := self._first.get((index, key), value)) != value:
                self._values[index, key] = array("d", first * self._num_steps + value)

    def _get(self, index: int, key: str, step: int) -> tuple[float, ...]:
        first = self._first[index, key]
        if (index, key) not in self._values:
            return first
        return tuple(self._values[index, key][step * len(first) : (step + 1) * len(first)])

    def _list_rates(self, step: int) -> list[float]:
        self._advance_to(step if self._schedulers else 0)
        return [self._get(index, "lr", step)[0] for index in range(len(self._groups))]

    def get_factor(self, step: int) -> float:
        """Return the sum of the groups' rates at a step, relative to that of their nominal rates."""
        return max(sum(self._list_rates(step)) / (sum(self._peaks) or 1.0), MIN_FACTOR)

    def apply(self, groups: list[dict[str, Any]], step: int, lr: float) -> None:
        """Give other optimisers' groups the settings of a step. `lr` includes `get_factor`, and scales all rates."""
        factor = self.get_factor(step)
        for group, rate, peak in zip(groups, self._list_rates(step), self._peaks, strict=True):
            # If all groups share the factor, the result depends on `lr` alone, even in its rounding.
            unscheduled = peak if math.isclose(rate, peak * factor) else rate / factor
            group["lr"] = unscheduled * (lr / self.lr)
        for index, key in self._values:
            if key != "lr":
                value = self._get(index, key, step)
                groups[index][key] = value if key == "betas" else value[0]
