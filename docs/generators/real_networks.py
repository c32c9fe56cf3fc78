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
from testbed.system.atomic_write import write_atomically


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
    unit: str = ""
    samples: Mapping[str, Sequence[float]] = field(default_factory=dict)
    """The predictions of each sensitive point with seeds 1, 2 and so on. `points` has their median."""
    version: str = ""
    """The version of the testbed that computed this set."""
    software: str = ""
    """The builds and versions of the other software."""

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

    @classmethod
    def read(cls, path: Path) -> Predictions:
        """Read stored predictions."""

        def parse(content: dict[str, Any]) -> Predictions:
            return cls([MeasurementSet(**item) for item in content["sets"]])

        return read_summary(path, parse)

    def write(self, path: Path) -> None:
        write_atomically(path, json.dumps(asdict(self), indent=1) + "\n")

    @property
    def versions(self) -> list[str]:
        """The versions of the testbed that computed the sets."""
        return sorted({item.version for item in self.sets})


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
