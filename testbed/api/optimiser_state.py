"""The choice between keeping and resetting the workers' optimiser between rounds."""

from dataclasses import dataclass
from typing import Literal

from testbed.api.options import Options


@dataclass(frozen=True, kw_only=True)
class OptimiserStateOptions(Options):
    """Hyperparameter of an algorithm whose paper starts every round with a new optimiser."""

    optimiser_state: Literal["reset", "keep"] = "reset"
    """Whether a worker discards its momentum or Adam's moments in every round, or keeps them."""

    @property
    def resets_optimiser(self) -> bool:
        """The argument `reset` of `Node.train`."""
        return self.optimiser_state == "reset"
