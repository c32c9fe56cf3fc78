"""Measure the error rate and the power of `seeds: auto` on synthetic times to target.

    python benchmarks/sequential.py --experiments 1000

Each experiment adds seeds with the testbed's own rule, under the default budget and margin, and reads its verdict.
"""

import argparse
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, compute_estimate
from testbed.analysis.measures.inference.confidence_intervals import FloatArray
from testbed.analysis.measures.inference.contenders import choose_seed_counts
from testbed.analysis.measures.inference.sequential import SequentialTest
from testbed.analysis.measures.summary import Summary, Verdict
from testbed.spec.metric import METRICS
from testbed.spec.sections.seeds import MIN_AUTO_SEEDS, StoppingRule

RULE = StoppingRule()
PAIRED_CORRELATION = 0.7
"""Correlation between the normal variates of two algorithms in the same seed."""


@dataclass(frozen=True)
class Scenario:
    """A distribution of times to target, in seconds, and the way they are measured."""

    transform: Callable[[FloatArray], FloatArray]
    """Function from standard normal variates to times."""
    resolution: float = 0.0
    horizon: float = 1e6


def _log_normal(normal: FloatArray) -> FloatArray:
    return 100 * np.exp(0.15 * normal)


SCENARIOS = {
    "log-normal": Scenario(_log_normal),
    "skewed": Scenario(lambda normal: 80 + 20 * np.exp(normal)),
    "two modes": Scenario(lambda normal: np.where(normal > 0, 150, 100) * np.exp(0.01 * normal)),
    "discretised": Scenario(_log_normal, resolution=10.0),
    "censored": Scenario(_log_normal, horizon=113.0),  # a fifth of the runs miss the target
}


def draw_times(scenario: Scenario, factors: Sequence[float], paired: bool, rng: np.random.Generator) -> FloatArray:
    """Return the measured time of each algorithm (row) and seed. `factors` multiply the algorithms' true times."""
    correlation = PAIRED_CORRELATION if paired else 0.0
    shared = rng.standard_normal(RULE.max_seeds)
    own = rng.standard_normal((len(factors), RULE.max_seeds))
    normal = math.sqrt(correlation) * shared + math.sqrt(1 - correlation) * own
    times = scenario.transform(normal) * np.array(factors)[:, None]
    if scenario.resolution:
        times = np.ceil(times / scenario.resolution) * scenario.resolution
    return np.where(times > scenario.horizon, math.inf, times)


def summarise_times(label: str, times: Sequence[float], scenario: Scenario, test: SequentialTest) -> AlgorithmSummary:
    """Return the summary of an algorithm with these times."""
    return AlgorithmSummary(
        label, len(times), sum(map(math.isfinite, times)), compute_estimate(times), dict(enumerate(times)),
        speedup=None, total_bytes=None, bytes_to_target=None, rounds=None, samples=None, final=None, replicas=None,
        phase_fractions=None, limit=scenario.horizon, censored_at=scenario.horizon, resolution=scenario.resolution,
        sequential=test,
    )  # fmt: skip


def run_experiment(times: FloatArray, scenario: Scenario) -> Summary:
    """Reveal the times seed by seed as `seeds: auto` asks for them. Algorithms are labelled by their row."""
    test = SequentialTest(RULE, len(times))
    rows: dict[str, AlgorithmSummary] = {}
    counts = {str(index): MIN_AUTO_SEEDS for index in range(len(times))}
    while counts:
        for label, count in counts.items():
            rows[label] = summarise_times(label, times[int(label), :count].tolist(), scenario, test)
        ranked = sorted(rows.values(), key=lambda row: row.time.value)
        counts = choose_seed_counts(ranked, scenario.resolution, {})
    return Summary(
        "synthetic", METRICS["accuracy"], 0.8, scenario.horizon, scenario.resolution, "", tuple(ranked), (), (), 0
    )


@dataclass(frozen=True)
class Rates:
    """Fractions of the experiments, and their mean cost."""

    winner: float
    """Any algorithm has a significant lead."""
    first_wins: float
    """The algorithm with the first factor has a significant lead."""
    tie: float
    num_seeds: float
    """Mean number of seeds per algorithm."""


def measure(scenario: Scenario, factors: Sequence[float], paired: bool, num_experiments: int, seed: int = 0) -> Rates:
    """Simulate experiments and count their verdicts."""
    rng = np.random.default_rng(seed)
    summaries = [run_experiment(draw_times(scenario, factors, paired, rng), scenario) for _ in range(num_experiments)]
    winners = [item.winners[0].algorithm for item in summaries if item.verdict is Verdict.SIGNIFICANT]
    return Rates(
        len(winners) / num_experiments,
        winners.count("0") / num_experiments,
        sum(item.verdict is Verdict.TIE for item in summaries) / num_experiments,
        float(np.mean([row.num_seeds for item in summaries for row in item.ranked])),
    )


def main() -> None:
    """Print a Markdown table. Each cell gives the paired and then the unpaired result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--experiments", type=int, default=1000, help="number of experiments per figure")
    count = parser.parse_args().experiments

    def format_power(rates: Rates) -> str:
        return f"{rates.first_wins:.0%} ({rates.num_seeds:.0f})"

    print("| Times | False winner of 2 | False winner of 5 | Tie of 2 | 1.25x lead of 2 | 2x lead of 5 |")
    print("| --- " * 6 + "|")
    for name, scenario in SCENARIOS.items():
        columns = []
        for paired in (True, False):
            two = measure(scenario, [1, 1], paired, count)
            five = measure(scenario, [1] * 5, paired, count)
            small = measure(scenario, [1 / 1.25, 1], paired, count)
            large = measure(scenario, [0.5, 1, 1, 1, 1], paired, count)
            errors = [f"{two.winner:.1%}", f"{five.winner:.1%}"]
            columns.append([*errors, f"{two.tie:.0%}", format_power(small), format_power(large)])
        cells = [" / ".join(pair) for pair in zip(*columns, strict=True)]
        print(f"| {' | '.join([name, *cells])} |", flush=True)


if __name__ == "__main__":
    main()
