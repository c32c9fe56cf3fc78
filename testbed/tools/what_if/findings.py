"""The findings of `testbed what-if`, their ranking and the file that stores them."""

import json
import math
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Literal

import pandas as pd

from testbed.analysis.measures.inference.speedup import Speedup
from testbed.record.json_file import read_json
from testbed.record.provenance.collect import diff_provenance
from testbed.record.provenance.cpu_types import align_cpu_type
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.record.spec_diff import find_changes
from testbed.record.symlinks import is_inside
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise, serialise
from testbed.system.atomic_write import write_atomically

SUFFIX = "-what-if"
"""Suffix of the results directory, after the experiment's name."""
FILE = "what_if.json"
MIN_SPEEDUP = 1.05
"""Smallest speedup for which a change is confirmed or recommended."""
LOCAL_PREFERENCE = 1.03
"""Weight of the gain from changing one link or a few workers, so that it wins a near tie with changing all of them."""
COLUMNS = (
    "algorithm", "change", "throughput_speedup", "speedup", "bound", "low", "high",
    "time_before", "time_after", "relax", "group",
)  # fmt: skip
type Group = Literal["free", "paid", "diagnosis"]
"""Whether a change is a setting, has a price, or cannot be made."""
FREE_KINDS = frozenset({"tcp", "buffers", "server"})
"""The keys of `relax` that cost nothing."""


@dataclass(frozen=True)
class Gain:
    """The effect of one change on one algorithm."""

    change: str
    """Description, such as "halving latency"."""
    relax: str
    """Value of the experiment's `relax` key that applies the change, in YAML."""
    is_local: bool = False
    """Whether only one link or some of the workers change."""
    throughput: Speedup | None = None
    """Ratio of samples per second in the screening runs; None if it was not measured."""
    speedup: Speedup | None = None
    """Ratio of the median times to target; None if it was not measured, or both missed the target."""
    time: float | None = None
    """Median time to target in seconds, infinite if it was missed; None if it was not measured."""
    requirements: tuple[str, ...] = ()
    """What real hosts need for a free change."""

    @cached_property
    def group(self) -> Group:
        """The group of the last entry of `relax`. Any entries of the experiment itself precede it."""
        value = parse_yaml(self.relax, "relax").value
        keys = value[-1] if isinstance(value, list) else value
        if "latency" in keys:
            return "diagnosis"
        return "paid" if FREE_KINDS.isdisjoint(keys) else "free"

    @property
    def helps(self) -> bool:
        """Whether a speedup of at least `MIN_SPEEDUP` was confirmed."""
        return self.speedup is not None and self.speedup.bound != "<" and self.speedup.factor >= MIN_SPEEDUP

    @property
    def rank(self) -> tuple[bool, float]:
        """Sort key that puts confirmed changes first, and then the larger speedups."""
        measured = self.speedup or self.throughput
        factor = measured.factor if measured else 0.0
        return self.speedup is None, -self.compute_priority(factor)

    def compute_priority(self, factor: float) -> float:
        """Return the value by which a speedup of this change is ranked."""
        return 1 + LOCAL_PREFERENCE * (factor - 1) if self.is_local else factor


@dataclass(frozen=True)
class AlgorithmGains:
    """The changes that were tried on one algorithm."""

    label: str
    name: str
    measure: str
    """What the confirmation times, such as "time to 84%"."""
    time: float
    """Median of that time in seconds without a change; infinite if the target was missed."""
    gains: tuple[Gain, ...]
    """The changes, in the order of `Gain.rank`."""
    baseline: str
    """Directory of one unchanged run, relative to the root of all results."""

    @property
    def best(self) -> Gain | None:
        """The change with the largest confirmed gain, of those that can be made; None if none helps."""
        return next((gain for gain in self.gains if gain.helps and gain.group != "diagnosis"), None)

    def select(self, group: Group) -> list[Gain]:
        """Return the ranked changes of a group."""
        return [gain for gain in self.gains if gain.group == group]


@dataclass(frozen=True)
class Findings:
    """The ranked changes of each algorithm of an experiment. This is a stored format: fields can only be added."""

    engine: str
    seeds: tuple[int, ...]
    algorithms: tuple[AlgorithmGains, ...]
    warnings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    def to_frame(self) -> pd.DataFrame:
        """Return one row per algorithm and change, with NaN for what was not measured."""
        rows = []
        for algorithm in self.algorithms:
            for gain in algorithm.gains:
                row = {"algorithm": algorithm.label, "change": gain.change, "time_before": algorithm.time}
                row |= {"bound": "", "relax": gain.relax, "group": gain.group}
                if gain.throughput and not gain.throughput.bound:
                    row["throughput_speedup"] = gain.throughput.factor
                if gain.time is not None:
                    row["time_after"] = gain.time
                if gain.speedup:
                    low, high = gain.speedup.interval or (math.nan, math.nan)
                    row |= {"speedup": gain.speedup.factor, "bound": gain.speedup.bound, "low": low, "high": high}
                rows.append(row)
        return pd.DataFrame(rows, columns=list(COLUMNS))


def write_findings(findings: Findings, directory: Path) -> None:
    """Store the findings for the experiment's report."""
    write_atomically(directory / FILE, json.dumps(serialise(findings), indent=1) + "\n")


def has_findings(directory: Path) -> bool:
    """Return whether a directory holds the results of `testbed what-if`, for an experiment or a configuration."""
    return directory.name.endswith(SUFFIX) and ((directory / FILE).is_file() or any(directory.glob(f"*/{FILE}")))


def read_findings(results: Results) -> Findings | None:
    """Return the stored findings for the algorithms whose settings and code equal those of `results`, if any."""
    runs = {}
    for label, seed, path in results.done[["algorithm", "seed", "path"]].itertuples(index=False, name=None):
        if (label, seed) in results.specs:
            runs[label] = results.specs[label, seed], RunDir(Path(path).absolute())
    if not runs:
        return None
    run, run_dir = next(iter(runs.values()))
    name, _, cell = run.experiment.partition("/")
    root = run_dir.path.parents[2].parent if cell else run_dir.path.parents[2]
    for stem in dict.fromkeys((name, name.removesuffix(f"-{run.engine}"))):  # all engines share the findings
        file = root / f"{stem}{SUFFIX}" / cell / FILE
        if not is_inside(file, root):
            continue
        try:
            findings: Findings = deserialise(Findings, read_json(file))
            shared = [item for item in findings.algorithms if item.label in runs]
            current = tuple(item for item in shared if _is_current(root, item, *runs[item.label]))
        except TypeError, KeyError, ValueError, AttributeError, OSError:  # missing or damaged
            continue
        if current:
            return replace(findings, algorithms=current)
    return None


def _is_current(root: Path, algorithm: AlgorithmGains, run: RunSpec, run_dir: RunDir) -> bool:
    """Return whether the baseline of `algorithm` differs from a run only in its seed and its engine."""
    baseline_dir = RunDir(root / algorithm.baseline)
    baseline = baseline_dir.spec.read() if is_inside(baseline_dir.path / "spec.yaml", root) else None
    if baseline is None:
        return False
    horizon = replace(run.horizon, until_target=baseline.horizon.until_target)
    if (horizon.metric, horizon.target) != (baseline.horizon.metric, baseline.horizon.target):
        return False
    aligned = replace(run, seed=baseline.seed, horizon=horizon, workload=replace(run.workload, save_model=""))
    aligned = replace(aligned, engine=baseline.engine, container=baseline.container, fidelity=baseline.fidelity)
    if find_changes(baseline, aligned):
        return False
    old = baseline_dir.read_provenance(baseline)
    new = align_cpu_type(run_dir.read_provenance(run), old, run)
    shared = old.keys() & new.keys()  # each engine has components of its own
    return not diff_provenance({key: old[key] for key in shared}, {key: new[key] for key in shared})
