"""The study of how slow the links can be before eight workers lose to one, which divides two experiments' times."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import NamedTuple

from docs.generators.published import Publication
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, compute_estimate
from testbed.analysis.measures.inference.significance import compute_speedup, is_significantly_faster
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.sweep import SweepSummary
from testbed.paths import PROJECT
from testbed.runner.loading import read_experiment
from testbed.spec.loader.sweep import Sweep
from testbed.workload.layout import get_model_bytes

TARGETS = (0.85, 0.86, 0.87)
MAIN_TARGET = 0.86
BANDWIDTH = "bandwidth"
OPTIMISER = "optimiser"
"""The axes of the sweep, and of the single worker's experiment."""
MUON = "Muon"
MUON_ENTRY = "diloco-muon"
"""The single worker's optimiser and the sweep's entry that use Muon."""


@dataclass(frozen=True)
class Point:
    """An entry of the sweep at one bandwidth, and the single worker that it is compared with."""

    bandwidth: str
    ratio: float
    """Time to send a model over the slowest link, divided by the time of a step."""
    entry: AlgorithmSummary
    single: AlgorithmSummary

    @property
    def speedup(self) -> Speedup | None:
        return compute_speedup(self.entry, self.single)

    @property
    def is_faster(self) -> bool:
        """Whether the entry is significantly faster than the single worker."""
        return is_significantly_faster(self.entry, self.single, self.single.resolution)

    @property
    def is_slower(self) -> bool:
        """Whether the entry is significantly slower than the single worker."""
        return is_significantly_faster(self.single, self.entry, self.single.resolution)


class BreakEven(NamedTuple):
    """The ratios between which an entry starts to lose. An open end is None."""

    last_faster: float | None
    first_slower: float | None


class SingleWorker(NamedTuple):
    """The times of one entry of the single worker's experiment."""

    optimiser: str
    row: AlgorithmSummary


def summarise_times(label: str, times: dict[int, float], limit: float, resolution: float) -> AlgorithmSummary:
    """Summarise times to target by seed, which are infinite for a run that reached `limit` first."""
    num_reached = sum(map(math.isfinite, times.values()))
    return AlgorithmSummary(
        label, len(times), num_reached, compute_estimate(times.values()), times, speedup=None, total_bytes=None,
        bytes_to_target=None, rounds=None, samples=None, final=None, replicas=None, phase_fractions=None,
        limit=limit, censored_at=limit, resolution=resolution,
    )  # fmt: skip


def select_target(publication: Publication, target: float) -> SweepSummary:
    """Return the summary of a sweep for its own target, or for one of its other targets."""
    _, first = publication.sweep.configs[0]
    return publication.sweep if math.isclose(first.target, target) else publication.other_targets[target]


def drop_muon(publication: Publication) -> Publication:
    """Return the summary of either experiment without the times of Muon."""

    def drop(sweep: SweepSummary) -> SweepSummary:
        configs = []
        for values, summary in sweep.configs:
            if values.get(OPTIMISER) != MUON:
                rows = tuple(row for row in summary.algorithms if row.algorithm != MUON_ENTRY)
                configs.append((values, replace(summary, algorithms=rows)))
        return replace(sweep, configs=tuple(configs))

    other_targets = {target: drop(sweep) for target, sweep in publication.other_targets.items()}
    return replace(publication, sweep=drop(publication.sweep), other_targets=other_targets)


def list_single_workers(alone: Publication, target: float) -> list[SingleWorker]:
    """Return the single worker's entries for all optimisers, the fastest first."""
    configs = select_target(alone, target).configs
    workers = [SingleWorker(values[OPTIMISER], row) for values, summary in configs for row in summary.algorithms]
    return sorted(workers, key=lambda worker: worker.row.time.value)


def list_points(sweep: Publication, single: AlgorithmSummary, target: float) -> dict[str, list[Point]]:
    """Return each entry's points in the order of their ratios. The entries are in the order of the file."""
    labels, ratios = _read_design(sweep.file)
    points: dict[str, list[Point]] = {label: [] for label in labels}
    for values, summary in select_target(sweep, target).configs:
        bandwidth = values[BANDWIDTH]
        for row in summary.algorithms:
            points[row.algorithm].append(Point(bandwidth, ratios[bandwidth], row, single))
    return {label: sorted(items, key=lambda point: point.ratio) for label, items in points.items() if items}


@cache
def read_study(file: str) -> Sweep:
    """Read an experiment file once, because planning its searches takes seconds."""
    return read_experiment(PROJECT / file)


@cache
def _read_design(file: str) -> tuple[list[str], dict[str, float]]:
    """Return the labels of a sweep's entries, and the ratio of each of its bandwidths."""
    sweep = read_study(file)
    runs = {run.experiment: run for run in sweep.runs}
    ratios = {}
    for config in sweep.configs:
        run = runs[config.experiment.name]
        channels = [channel for link in run.network.links for channel in (link.forward, link.backward)]
        rate = min(channel.rate for channel in channels if channel.rate)
        transfer_time = 8 * get_model_bytes(run.workload.model, run.workload.data) / rate
        ratios[config.values[BANDWIDTH]] = transfer_time / run.compute.step
    return [entry.label for entry in sweep.first.algorithms], ratios


def find_break_even(points: Sequence[Point]) -> BreakEven:
    """Return the largest ratio at which an entry is significantly faster, and the smallest at which it is slower."""
    last_faster = max((point.ratio for point in points if point.is_faster), default=None)
    first_slower = min((point.ratio for point in points if point.is_slower), default=None)
    return BreakEven(last_faster, first_slower)
