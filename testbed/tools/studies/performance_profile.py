"""Performance profiles (Dolan and More 2002), which compare algorithms across the configurations of a sweep."""

import math
from dataclasses import dataclass
from statistics import fmean

from testbed.analysis.measures.inference.speedup import compute_ratio
from testbed.analysis.sweep import SweepSummary

MAX_RATIO = 4.0
"""Largest ratio that contributes to a score, as in AlgoPerf."""


@dataclass(frozen=True)
class Profile:
    """The performance of one algorithm relative to the fastest in each configuration."""

    ratios: tuple[float, ...]
    """Median time to target over the shortest one. Infinite if the algorithm missed the target or did not run."""
    num_run: int
    """Number of configurations in which it ran. If it was eliminated in some, the profile is a lower bound."""

    def get_fraction(self, ratio: float) -> float:
        """Return the fraction of configurations in which it takes at most `ratio` times the shortest time."""
        return fmean(value <= ratio for value in self.ratios)

    @property
    def score(self) -> float:
        """The area under the profile up to `MAX_RATIO`, which is 1 for an algorithm that is always fastest."""
        return fmean(max(0.0, MAX_RATIO - value) for value in self.ratios) / (MAX_RATIO - 1)

    def format_score(self) -> str:
        """Format the score, as a lower bound if the algorithm did not run in every configuration."""
        if self.num_run < len(self.ratios):
            return f"≥ {self.score:.2f}"
        return f"{self.score:.2f}"


def compute_profiles(sweep: SweepSummary) -> dict[str, Profile]:
    """Return the profile of each algorithm except the controls, best score first."""
    configs = [{result.algorithm: result.time.value for result in summary.ranked} for _, summary in sweep.configs]
    profiles = {}
    for label in sorted({label for times in configs for label in times}):
        pairs = [(min(times.values(), default=math.inf), times.get(label, math.inf)) for times in configs]
        ratios = [compute_ratio(best, time) if math.isfinite(time) else math.inf for best, time in pairs]
        profiles[label] = Profile(tuple(ratios), sum(label in times for times in configs))
    return dict(sorted(profiles.items(), key=lambda item: -item[1].score))
