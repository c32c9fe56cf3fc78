"""The stored comparison with Flower, DDP and published runs, which `benchmarks/learning.py` computes."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from docs.generators.summary_file import read_summary
from testbed.analysis.text.formatting import format_markdown_table
from testbed.system.atomic_write import write_atomically

MNIST_TARGETS = (0.9, 0.95, 0.96, 0.97)


@dataclass(frozen=True)
class LearningCurve:
    """The time and the test accuracy after each round. Round 0 is the initial model."""

    times: Sequence[float]
    accuracies: Sequence[float]

    def compute_round_time(self, rounds: int) -> float:
        """Return the mean seconds of the first rounds, without start-up."""
        return (self.times[rounds] - self.times[0]) / rounds

    def format_rounds_to(self, target: float) -> str:
        """Format the first round that reaches an accuracy."""
        for number, accuracy in enumerate(self.accuracies):
            if accuracy >= target:
                return str(number)
        return f"over {len(self.accuracies) - 1}"


@dataclass(frozen=True)
class FrameworkPair:
    """A framework and the built-in algorithm that it corresponds to."""

    title: str
    framework: LearningCurve
    builtin: LearningCurve

    @property
    def rounds(self) -> int:
        """Number of rounds that both completed."""
        return min(len(self.framework.times), len(self.builtin.times)) - 1

    @property
    def equal_rounds(self) -> int:
        """Number of rounds after which both have the same accuracy."""
        pairs = zip(self.framework.accuracies[1:], self.builtin.accuracies[1:], strict=False)
        return sum(theirs == ours for theirs, ours in pairs)

    @property
    def slowdown(self) -> float:
        """The framework's time per round, relative to the built-in algorithm's."""
        return self.framework.compute_round_time(self.rounds) / self.builtin.compute_round_time(self.rounds)


@dataclass(frozen=True)
class LearningResults:
    """The curves of both experiments of the benchmark."""

    curves: Mapping[str, LearningCurve]
    """The frameworks and the built-in algorithms, by name."""
    mnist: Sequence[LearningCurve]
    """The MNIST recipe, for each seed."""
    published_rounds: Mapping[str, Mapping[str, int]]
    """The rounds that others needed on MNIST, by GitHub repository and by target, such as `97%`."""
    versions: Sequence[str]
    """The versions of the testbed that ran them."""

    @classmethod
    def read(cls, path: Path) -> LearningResults:
        """Read stored results."""

        def parse(content: dict[str, Any]) -> LearningResults:
            content["curves"] = {name: LearningCurve(**curve) for name, curve in dict(content["curves"]).items()}
            content["mnist"] = [LearningCurve(**curve) for curve in content["mnist"]]
            return cls(**content)

        return read_summary(path, parse)

    def write(self, path: Path) -> None:
        write_atomically(path, json.dumps(asdict(self)) + "\n")

    @property
    def flower(self) -> FrameworkPair:
        return FrameworkPair("Flower against `fedavg`", self.curves["flower"], self.curves["fedavg"])

    @property
    def ddp(self) -> FrameworkPair:
        return FrameworkPair("DDP with Gloo against `allreduce`", self.curves["ddp"], self.curves["allreduce"])


def format_frameworks(results: LearningResults) -> str:
    """Format each framework's agreement with its built-in algorithm, and the times of both."""
    header = ["Comparison", "Rounds with equal accuracy", "Framework's round", "Built-in's round", "Ratio"]
    rows = []
    for pair in (results.flower, results.ddp):
        times = [f"{curve.compute_round_time(pair.rounds):.2f} s" for curve in (pair.framework, pair.builtin)]
        rows.append([pair.title, f"{pair.equal_rounds} of {pair.rounds}", *times, f"{pair.slowdown:.1f}"])
    return format_markdown_table(header, rows)


def format_mnist(results: LearningResults) -> str:
    """Format the rounds to each target, for the testbed's seeds and for the published runs."""
    targets = [f"{target:.0%}" for target in MNIST_TARGETS]
    rows = []
    for seed, curve in enumerate(results.mnist, start=1):
        rows.append([f"testbed, seed {seed}", *map(curve.format_rounds_to, MNIST_TARGETS)])
    for source, rounds in results.published_rounds.items():
        rows.append([f"[{source}](https://github.com/{source})", *(str(rounds.get(target, "")) for target in targets)])
    return format_markdown_table(["Rounds to", *targets], rows)
