"""Confidence sequences for a speedup, which stay valid however often they are examined while seeds are added.

Two sequences on the paired logarithms of the times share the error rate, and their intersection is reported:

* The t sequence needs few seeds if the times are regular. It inverts the Bayes factor of the t test with a normal prior
  on the effect size, which is a martingale for normal data of any variance.
* The sign sequence holds for any distribution, so it copes with outliers and missed targets. It inverts the likelihood
  ratio of the signs under a Beta(1/2, 1/2) prior that is restricted to winning probabilities above one half.

By Ville's inequality, such a ratio ever exceeds 1 / alpha with a probability of at most alpha. Each bound has the error
rate 5% / k for k algorithms. A false winner must beat one given algorithm that is at least as fast, and there are at
most k candidates, so the probability of a false winner is at most 5%.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache

import numpy as np
import scipy

from testbed.analysis.measures.inference.confidence_intervals import CONFIDENCE_LEVEL, FloatArray
from testbed.spec.sections.seeds import StoppingRule

PRIOR_PRECISION = 0.25
"""Inverse variance of the prior on the mean log ratio, in units of its standard deviation."""
MIN_TIME = 1e-12
"""Seconds that stand in for a time of 0, which has no logarithm."""
GROWTH = 0.25
"""Fraction by which the number of seeds grows between two looks, if that is more than one seed."""


@dataclass(frozen=True)
class SequentialTest:
    """The test of an experiment with `seeds: auto`. This is a stored format."""

    rule: StoppingRule
    num_algorithms: int
    """Number of algorithms among which the leader is chosen."""

    def compute_lower_bound(
        self, times: Mapping[int, float], others: Mapping[int, float], censored_at: float = 0.0, resolution: float = 0.0
    ) -> float:
        """Return the lower bound of the factor by which `others` exceed `times`, or 0 if there is none.

        Only common seeds count, and a seed in which both missed the target says nothing about either.

        Args:
            times: Time to target by seed, infinite if the run missed it.
            others: The times to compare with.
            censored_at: A time that the infinite values of `others` are known to exceed.
            resolution: The maximum amount by which `others` were rounded up.
        """
        seeds = [seed for seed in sorted(times.keys() & others.keys()) if min(times[seed], others[seed]) < math.inf]
        if not seeds:
            return 0.0
        observed = np.array([censored_at if math.isinf(others[seed]) else others[seed] for seed in seeds])
        own = _log(np.array([times[seed] for seed in seeds]))
        differences = _log(observed) - own
        earliest = _log(observed - resolution) - own
        alpha = (1 - CONFIDENCE_LEVEL) / max(self.num_algorithms, 2) / 2  # half for each sequence
        return math.exp(max(_compute_t_bound(differences, earliest, alpha), _compute_sign_bound(earliest, alpha)))

    def count_next_seeds(self, num_seeds: int) -> int:
        """Return the number of seeds at the next look, which is `num_seeds` if the budget has ended."""
        step = max(1, int(GROWTH * num_seeds))
        return max(num_seeds, min(num_seeds + step, self.rule.max_seeds))


def _log(times: FloatArray) -> FloatArray:
    logarithms: FloatArray = np.log(np.maximum(times, MIN_TIME))
    return logarithms


def _compute_t_bound(differences: FloatArray, earliest: FloatArray, alpha: float) -> float:
    """Return a lower bound on the mean of `differences`, which may have been rounded up from `earliest`.

    With n values of mean m and variance v, and the prior precision c, the Bayes factor against a mean of 0 is

        sqrt(c / (n + c)) * (1 - n m^2 / ((n + c) (v + m^2))) ^ (-n / 2).

    It is symmetric in m, so the bound is the distance from m at which it equals 1 / (2 alpha).
    """
    count = len(differences)
    total = count + PRIOR_PRECISION
    level = ((2 * alpha) ** 2 * PRIOR_PRECISION / total) ** (1 / count)
    if total * level <= PRIOR_PRECISION or not np.isfinite(differences).all():
        return -math.inf
    sampling = math.sqrt(differences.var() * total * (1 - level) / (total * level - PRIOR_PRECISION))
    rounding = float(np.mean(differences - earliest))  # as for a fixed number of seeds, this does not shrink
    return float(differences.mean()) - math.hypot(sampling, rounding)


def _compute_sign_bound(differences: FloatArray, alpha: float) -> float:
    """Return a lower bound on the median of `differences`."""
    rank = _find_sign_rank(len(differences), alpha)
    return float(np.sort(differences)[rank - 1]) if rank else -math.inf


@cache
def _find_sign_rank(count: int, alpha: float) -> int:
    """Return the smallest number of losses among `count` seeds that is too many to establish a lead."""
    losses = np.arange(count // 2 + 1)
    wins = count - losses
    log_ratio = count * math.log(2) + scipy.special.betaln(wins + 0.5, losses + 0.5) - math.log(math.pi / 2)
    log_ratio += np.log(scipy.special.betainc(losses + 0.5, wins + 0.5, 0.5))
    return int(np.sum(log_ratio >= -math.log(alpha)))
