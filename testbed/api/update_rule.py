"""Declaration that an algorithm's update rule replaces the workload's optimiser."""

from dataclasses import dataclass

from testbed.api.options import Options


@dataclass(frozen=True, kw_only=True)
class UpdateRuleOptions(Options):
    """Base of the hyperparameters of an algorithm that does not call `Optimiser.step` or `Node.train`.

    It has no fields. If the experiment sets an optimiser or a momentum, the entry must set or tune its own `lr`.
    """

    def replaces_optimiser(self) -> bool:
        """Report whether these hyperparameters select the algorithm's own update rule.

        Returns:
            True, unless overridden.
        """
        return True

    def get_momentum(self) -> float:
        """Report the momentum b with which the update rule takes steps of lr / (1 - b), for `tune.effective_lr`.

        Returns:
            The hyperparameter `beta` if there is one in [0, 1), and otherwise 0, unless overridden.
        """
        beta = getattr(self, "beta", 0.0)
        return beta if isinstance(beta, float) and 0 <= beta < 1 else 0.0
