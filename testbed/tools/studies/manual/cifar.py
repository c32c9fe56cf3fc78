"""The stored study on CIFAR-10, which `benchmarks/cifar.py` computes.

It takes a night and needs a download. It therefore names the version that ran it, and is never out of date.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median
from typing import Any

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.curves import add_progress, compute_scores, compute_target_scores
from testbed.analysis.measures.epochs import get_epoch_sizes
from testbed.analysis.measures.milestones import milestones
from testbed.analysis.measures.network_bytes import get_network_messages, select_inter_site
from testbed.atomic_write import write_atomically
from testbed.record.json_file import read_json
from testbed.record.progress_file import FILE, read_report
from testbed.record.results import Results
from testbed.spec.horizon import WORKERS
from testbed.tools.studies.manual.summary_file import read_summary

LOWER_TARGET = 0.65
EXTENSIONS = {"nbsync-extended": "NBSync + server lr (extension)"}


@dataclass(frozen=True)
class CifarRun:
    """One seed of one algorithm."""

    label: str
    seed: int
    version: str
    wall_seconds: float
    target_times: Sequence[float]
    """Seconds to each target of the study; infinite if the run missed it."""
    own_accuracy: float
    """Final accuracy of the server's model, or else the mean of the workers' accuracies."""
    bytes_between_sites: int
    """The total of the whole run."""
    times: Sequence[float]
    epochs: Sequence[float]
    accuracies: Sequence[float]
    """Test accuracy of the averaged model at each of `times` and `epochs`."""


@dataclass(frozen=True)
class CifarStudy:
    """The emulated runs, and the plain PyTorch loop that checks them."""

    targets: Sequence[float]
    """The experiment's target, and a lower one."""
    names: Mapping[str, str]
    """Display names by label, in the order of the ranking."""
    caveats: Sequence[str]
    plain: Sequence[float]
    """Test accuracy of the plain loop after each epoch."""
    runs: Sequence[CifarRun]

    @classmethod
    def read(cls, path: Path) -> CifarStudy:
        """Read a stored study."""

        def parse(content: dict[str, Any]) -> CifarStudy:
            content["runs"] = [CifarRun(**run) for run in content["runs"]]
            return cls(**content)

        return read_summary(path, parse)

    def write(self, path: Path) -> None:
        write_atomically(path, json.dumps(asdict(self)) + "\n")

    def list_changes(self) -> list[str]:
        """Return no changes, since the study describes the version that ran it."""
        return []

    def get_runs(self, label: str) -> list[CifarRun]:
        return [run for run in self.runs if run.label == label]

    def get_times(self, label: str, target: float) -> list[float]:
        """Return each seed's time to one of the targets."""
        return [run.target_times[self.targets.index(target)] for run in self.get_runs(label)]

    def compute_accuracy(self, label: str) -> float:
        """Return the median final accuracy."""
        return median(run.accuracies[-1] for run in self.get_runs(label))


def summarise_cifar(results: Results, plain: Sequence[float]) -> CifarStudy:
    """Summarise the finished runs."""
    keys = list(zip(results.done["algorithm"], results.done["seed"], strict=True))
    comparison = Comparison(results.only(keys))
    targets = [results.horizon.target, LOWER_TARGET]
    names = {**comparison.display_names, **EXTENSIONS}
    return CifarStudy(
        targets=targets,
        names={label: names.get(label, label) for label in comparison.ranking},
        caveats=[caveat.text for caveat in comparison.caveats],
        plain=plain,
        runs=[_summarise_run(results.of_run(label, seed), targets) for label, seed in keys],
    )


def _summarise_run(results: Results, targets: Sequence[float]) -> CifarRun:
    (spec,) = results.specs.values()
    directory = Path(results.runs["path"].item())
    report = read_report(directory / FILE)
    curve = add_progress(compute_target_scores(results), results.metrics)
    own_curve = compute_scores(results.metrics, score=WORKERS)
    messages = select_inter_site(get_network_messages(results), spec.network)
    return CifarRun(
        label=spec.algorithm.label,
        seed=spec.seed,
        version=read_json(directory / "env.json")["testbed"],
        wall_seconds=round(report.progress.machine_seconds) if report else math.nan,
        target_times=milestones(results, targets)["time"].round(1).tolist(),
        own_accuracy=round(float(own_curve["score"].iloc[-1]), 4),
        bytes_between_sites=int(messages["bytes"].sum()),
        times=curve["time"].round(1).tolist(),
        epochs=(curve["samples"] / get_epoch_sizes(results).item()).round(2).tolist(),
        accuracies=curve["score"].round(4).tolist(),
    )
