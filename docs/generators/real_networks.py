"""The stored predictions of measurements on real networks, which `benchmarks/real_networks.py` computes."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

from docs.generators.summary_file import read_summary
from testbed.analysis.quantities import format_amount
from testbed.analysis.text.formatting import format_markdown_table
from testbed.engines.virtual.kernel.recipe import compute_guest_digest
from testbed.record.revisions import REVISION_LOG
from testbed.system.atomic_write import write_atomically

UNUSED_COMPONENTS = ("collectives.ring.slow_pacing", "engine.programs.timing_only")
"""The published benchmarks pace no ring, and send real tensors."""
COMPONENTS = ("core", "engine.virtual", "engine.programs", "network.", "collectives.", "algorithm.pipeline")
"""Prefixes of the components on which the predictions depend."""


@dataclass(frozen=True)
class MeasurementSet:
    """Measurements from one source and setting, with their predictions."""

    title: str
    formula: str
    """Description of the simple formula with which the testbed is compared."""
    points: Mapping[str, Sequence[float]]
    """The measured value, the testbed's prediction and the formula's prediction, by label."""
    informed_design: bool = False
    """Whether the points were in view when a constant of the testbed was chosen."""
    is_calibrated: bool = False
    """Whether the hosts were calibrated on other points of the same source."""
    is_real_wan: bool = False
    """Whether the traffic crossed a real WAN, as opposed to a local or shaped link."""
    runs_programs: bool = True
    """Whether the predictions come from programs, as opposed to algorithms."""
    unit: str = ""
    samples: Mapping[str, Sequence[float]] = field(default_factory=dict)
    """The predictions of each sensitive point with seeds 1, 2 and so on. `points` has their median."""
    num_revisions: int = 0
    """Length of the revision log when this set was computed, if that was after the others."""
    software: str = ""
    """The builds and versions that computed this set; empty if the file does not record them."""

    @property
    def errors(self) -> list[float]:
        """Relative errors of the testbed."""
        return [predicted / measured - 1 for measured, predicted, _ in self.points.values()]

    @property
    def formula_errors(self) -> list[float]:
        """Relative errors of the formula."""
        return [predicted / measured - 1 for measured, _, predicted in self.points.values()]


@dataclass(frozen=True)
class Predictions:
    """The predictions of all sets."""

    sets: Sequence[MeasurementSet]
    num_revisions: int
    """Length of the revision log when all of them were last computed together."""
    kernel: str = field(default_factory=compute_guest_digest)
    """Digest of the guest kernel's patch and configuration; empty if the file does not record it."""

    @classmethod
    def read(cls, path: Path) -> Predictions:
        """Read stored predictions."""

        def parse(content: dict[str, Any]) -> Predictions:
            sets = [MeasurementSet(**item) for item in content["sets"]]
            return cls(sets, int(content["num_revisions"]), content.get("kernel", ""))

        return read_summary(path, parse)

    def write(self, path: Path) -> None:
        write_atomically(path, json.dumps(asdict(self), indent=1) + "\n")

    def list_changes(self) -> list[str]:
        """Return the changes that make the predictions out of date."""
        changes = [change for item in self.sets for change in self.list_set_changes(item)]
        return list(dict.fromkeys(changes))

    def list_set_changes(self, item: MeasurementSet) -> list[str]:
        """Return the changes that make one set out of date."""
        components: tuple[str, ...] = COMPONENTS
        if not item.runs_programs:
            components = tuple(name for name in COMPONENTS if name != "engine.programs")
        return list_changes_since(max(self.num_revisions, item.num_revisions), self.kernel, components)


def list_changes_since(num_revisions: int, kernel: str, components: tuple[str, ...]) -> list[str]:
    """Return the changes to the guest kernel, and to components with the given prefixes, since a benchmark ran."""
    later = [(name, reason) for name, reason in REVISION_LOG[num_revisions:] if name not in UNUSED_COMPONENTS]
    changes = [f"{name} has changed ({reason})" for name, reason in later if name.startswith(components)]
    if kernel != compute_guest_digest():
        changes.append("the patch or configuration of the guest kernel has changed")
    return changes


def format_median(errors: Iterable[float]) -> str:
    """Format the median absolute error, with a decimal if it is below 10%."""
    error = median(map(abs, errors))
    return f"{error:.1%}" if round(error, 3) < 0.1 else f"{error:.0%}"


def _format_errors(errors: Sequence[float]) -> str:
    return f"{format_median(errors)} ({min(errors):+z,.0%} to {max(errors):+z,.0%})"


def format_predictions(predictions: Predictions) -> str:
    """Format the median absolute error and the range of the signed errors, for each set and for all together."""
    rows, errors, formula_errors = [], [], []
    for item in predictions.sets:
        formula = f"{_format_errors(item.formula_errors)}: {item.formula}"
        rows.append([item.title, str(len(item.points)), _format_errors(item.errors), formula])
        errors += item.errors
        formula_errors += item.formula_errors
    rows.append(["all", str(len(errors)), _format_errors(errors), _format_errors(formula_errors)])
    return format_markdown_table(["Measurements", "Points", "Testbed", "Formula"], rows)


def format_prediction_groups(predictions: Predictions) -> str:
    """Format the errors of the points that influenced the testbed, of the others, and of those from a real WAN."""
    sets = predictions.sets
    groups = {
        "informed the design": [item for item in sets if item.informed_design],
        "use calibrated hosts": [item for item in sets if item.is_calibrated],
        "are in neither group": [item for item in sets if not item.informed_design and not item.is_calibrated],
        "crossed a real WAN": [item for item in sets if item.is_real_wan],
    }
    rows = []
    for title, members in groups.items():
        errors = [error for item in members for error in item.errors]
        if errors:
            misses = sum(abs(error) > 0.1 for error in errors)
            rows.append([title, str(len(errors)), _format_errors(errors), str(misses)])
    return format_markdown_table(["Measurements that", "Points", "Error", "Points off by over 10%"], rows)


def format_sensitive_predictions(predictions: Predictions) -> str:
    """Format the median and the range over seeds of each sensitive point."""
    rows = []
    for item in predictions.sets:
        for label, samples in item.samples.items():
            measured, predicted, _ = item.points[label]
            spread = f"{format_amount(min(samples))} to {format_amount(max(samples))}"
            rows.append([label, item.unit, format_amount(measured), format_amount(predicted), spread])
    if not rows:
        return "The stored predictions have only one seed."
    return format_markdown_table(["Point", "Unit", "Measured", "Median prediction", "Range over seeds"], rows)
