"""The stored studies on CIFAR-10, at equal epochs and at equal time, which `benchmarks/cifar.py` computes."""

import hashlib
import json
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean, median
from typing import Any

from docs.generators.summary_file import read_summary
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.curves import add_progress, compute_scores, compute_target_scores
from testbed.analysis.measures.epochs import get_epoch_sizes
from testbed.analysis.measures.inference.confidence_intervals import compute_difference_interval
from testbed.analysis.measures.inference.significance import MIN_SEEDS
from testbed.analysis.measures.milestones import milestones
from testbed.analysis.measures.network_bytes import get_network_messages, select_inter_site
from testbed.errors import UserError
from testbed.record.digest_fields import omit_new_defaults
from testbed.record.json_file import read_json
from testbed.record.progress_file import FILE, read_report
from testbed.record.results import Results
from testbed.spec.horizon import WORKERS
from testbed.spec.metric import SCORE_TOLERANCE
from testbed.spec.run import RunSpec
from testbed.system.atomic_write import write_atomically

LOWER_TARGET = 0.65
MIN_LEAD = 0.01
"""The smallest difference in final accuracy that counts as a lead."""
EXTENSIONS = {"nbsync-extended": "NBSync + server lr (extension)"}
ONE_WORKER = "one-worker-untuned"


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
    cosine_epochs: float = 0.0
    """Length of the cosine schedule, or 0 if there is none."""
    processor: str = ""
    settings: str = ""
    """Digest of the settings that the seeds of an algorithm share; empty if unknown."""
    deadline: float = 0.0


@dataclass(frozen=True)
class CifarStudy:
    """The emulated runs, and the plain PyTorch loop that checks them."""

    targets: Sequence[float]
    """The experiment's target, and a lower one."""
    names: Mapping[str, str]
    """Display names by label, in the order of the ranking."""
    caveats: Sequence[str]
    plain: Sequence[float]
    """Test accuracy of the plain loop after each epoch; empty at equal time."""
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

    @property
    def versions(self) -> list[str]:
        """The versions of the testbed that ran the study."""
        return sorted({run.version for run in self.runs})

    def merge(self, other: CifarStudy) -> CifarStudy:
        """Add the runs of `other`, which replace those with the same label and seed. Rank by mean accuracy."""
        runs = {(run.label, run.seed): run for run in [*self.runs, *other.runs]}
        merged = replace(self, runs=[runs[key] for key in sorted(runs)])
        names = {**self.names, **other.names}
        if list(self.targets) != list(other.targets):
            raise UserError("the parts of the study have different targets; give them the same horizon.target")
        if len({run.deadline for run in merged.runs if run.deadline}) > 1:
            raise UserError("the parts of the study have different deadlines; give them the same horizon.time")
        for label in names:
            if len({run.settings for run in merged.get_runs(label) if run.settings}) > 1:
                raise UserError(f"the seeds of {label} have different settings; run them from the same file")
        ranking = sorted(names, key=merged.compute_mean_accuracy, reverse=True)
        caveats = sorted({*self.caveats, *other.caveats})
        return replace(merged, names={label: names[label] for label in ranking}, caveats=caveats)

    def get_runs(self, label: str) -> list[CifarRun]:
        return [run for run in self.runs if run.label == label]

    def get_times(self, label: str, target: float) -> list[float]:
        """Return each seed's time to one of the targets."""
        return [run.target_times[self.targets.index(target)] for run in self.get_runs(label)]

    def compute_accuracy(self, label: str) -> float:
        """Return the median final accuracy."""
        return median(run.accuracies[-1] for run in self.get_runs(label))

    def compute_mean_accuracy(self, label: str) -> float:
        """Return the mean final accuracy, by which the study at equal time ranks."""
        return fmean(run.accuracies[-1] for run in self.get_runs(label))

    def is_ahead(self, first: str, other: str) -> bool:
        """Return whether `first` ends better by `MIN_LEAD`, and by the rule that a report has for final scores."""
        if self.compute_mean_accuracy(first) - self.compute_mean_accuracy(other) < MIN_LEAD - SCORE_TOLERANCE:
            return False
        runs = sorted(self.runs, key=lambda run: run.seed)
        finals = {run.seed: run.accuracies[-1] for run in runs if run.label == first}
        others = {run.seed: run.accuracies[-1] for run in runs if run.label == other}
        if min(finals.values()) > max(others.values()):
            return True
        is_paired = list(finals) == list(others)
        low, _ = compute_difference_interval(list(finals.values()), list(others.values()), is_paired)
        return min(len(finals), len(others)) >= MIN_SEEDS and low > 0


def summarise_cifar(results: Results, plain: Sequence[float] = ()) -> CifarStudy:
    """Summarise the finished runs."""
    keys = list(zip(results.done["algorithm"], results.done["seed"], strict=True))
    comparison = Comparison(results.only(keys))
    targets = [results.horizon.target, LOWER_TARGET]
    names = {**comparison.display_names, **EXTENSIONS, ONE_WORKER: "One worker"}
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
    env = read_json(directory / "env.json")
    epoch_size = get_epoch_sizes(results).item()
    cosine = spec.algorithm.lr_cosine or spec.workload.lr_cosine or 0
    return CifarRun(
        label=spec.algorithm.label,
        seed=spec.seed,
        version=env["testbed"],
        wall_seconds=round(report.progress.machine_seconds) if report else math.nan,
        target_times=milestones(results, targets)["time"].round(1).tolist(),
        own_accuracy=round(float(own_curve["score"].iloc[-1]), 4),
        bytes_between_sites=int(messages["bytes"].sum()),
        times=curve["time"].round(1).tolist(),
        epochs=(curve["samples"] / epoch_size).round(2).tolist(),
        accuracies=curve["score"].round(4).tolist(),
        cosine_epochs=round(cosine / epoch_size, 2),
        processor=env.get("machine", {}).get("processor", ""),
        settings=_hash_settings(spec),
        deadline=spec.horizon.time,
    )


def _hash_settings(spec: RunSpec) -> str:
    """Hash a run's settings without its name, its seed and the directories of its files."""
    text = json.dumps(omit_new_defaults(replace(spec, experiment="", seed=0)), sort_keys=True)
    return hashlib.sha256(re.sub(r'"/[^"]*/', '"', text).encode()).hexdigest()[:12]
