"""What the checks read from a comparison."""

from collections.abc import Mapping
from typing import Protocol

import pandas as pd

from testbed.analysis.bottleneck.bottleneck import Bottleneck
from testbed.analysis.bottleneck.tcp_stalls import TcpStall
from testbed.analysis.guard import ErrorGuard
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.measures.site_scores import Obstacle, SiteScores
from testbed.record.annotations.scale_error import ScaleEstimate
from testbed.record.results import Results


class Scored(Protocol):
    """The parts of `testbed.analysis.comparison.Comparison` that these checks read."""

    results: Results

    @property
    def display_names(self) -> dict[str, str]: ...
    @property
    def scores(self) -> Mapping[str, Mapping[str, ScoreOutcome]]: ...


class Ranked(Scored, Protocol):
    """The parts of `testbed.analysis.comparison.Comparison` that checks of the ranking read."""

    @property
    def ranking(self) -> dict[str, AlgorithmSummary]: ...
    @property
    def incidents(self) -> dict[str, Incidents]: ...
    @property
    def steps(self) -> pd.DataFrame: ...


class Checked(Ranked, Protocol):
    """The parts of `testbed.analysis.comparison.Comparison` that the checks read."""

    guard: ErrorGuard

    @property
    def ignored_settings(self) -> tuple[str, ...]: ...
    @property
    def bottlenecks(self) -> dict[str, Bottleneck]: ...
    @property
    def tcp_stalls(self) -> dict[str, list[TcpStall]]: ...
    @property
    def scale_errors(self) -> dict[str, ScaleEstimate]: ...
    @property
    def site_comparison(self) -> SiteScores | Obstacle | None: ...


def name_algorithms(comparison: Checked, *labels: str) -> str:
    """Join the display names of algorithms with commas."""
    return ", ".join(comparison.display_names.get(label, label) for label in labels)
