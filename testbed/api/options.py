"""Base class for groups of hyperparameters that several algorithms share."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from inspect import get_annotations
from typing import Self


@dataclass(frozen=True)
class RunSettings:
    """The settings of an experiment against which `Options` are validated."""

    num_workers: int
    """Number of workers in the network."""
    optimiser: str = "sgd"
    """The workload's optimiser."""
    momentum: float = 0.0
    """The workload's momentum factor."""
    flip_labels: int = 0
    """Number of workers that train on flipped labels."""
    is_iid: bool = True
    """Whether the workers' data is identically distributed."""


@dataclass(frozen=True, kw_only=True)
class Options:
    """A group of keyword-only hyperparameters. An algorithm accepts the groups from which its `Hyper` inherits.

    Overrides of `__post_init__`, `check` and `iter_warnings` must call `super()`, so that groups can be combined.
    """

    def __post_init__(self) -> None:
        """Raise `ValueError` if the values contradict each other."""

    @classmethod
    def of(cls, hyper: object) -> Self:
        """Select this group from an algorithm's hyperparameters.

        Args:
            hyper: Hyperparameters of any algorithm.

        Returns:
            `hyper` itself if it inherits from this group, otherwise the group's defaults.
        """
        return hyper if isinstance(hyper, cls) else cls()

    def count_updates(self, num_workers: int) -> int:
        """Compute the number of updates in a round without failures.

        Args:
            num_workers: Number of workers in the network.

        Returns:
            The number of updates that the server aggregates.
        """
        return num_workers

    def check(self, run: RunSettings) -> None:
        """Validate the values against an experiment, before it runs.

        Args:
            run: Settings of the experiment.

        Raises:
            ValueError: If the values do not fit the experiment.
        """

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        """Report values that are valid but unlikely to have the intended effect.

        Args:
            run: Settings of the experiment.

        Returns:
            An iterator over the messages.
        """
        yield from ()

    def _require(self, is_met: object, requirement: str, *names: str) -> None:
        """Reject non-default values of the fields `names` unless a requirement is met.

        A field that a subclass redeclares is exempt, because the subclass may give it another meaning.
        """
        for name in () if is_met else names:
            owners = [cls for cls in type(self).__mro__ if name in get_annotations(cls)]
            if len(owners) == 1 and getattr(self, name) != getattr(owners[0], name):
                raise ValueError(f"{name} has no effect without {requirement}; add that or remove {name}")
