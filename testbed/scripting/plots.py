"""The plot methods of `Results`. Matplotlib is imported on first use."""

import logging
from abc import ABC, abstractmethod
from dataclasses import replace

lazy from matplotlib.figure import Figure

from testbed.errors import UserError
lazy from testbed.analysis.comparison import Comparison
lazy from testbed.analysis.figures.drawing.layout import finalise_layout
lazy from testbed.analysis.figures.drawing.paper_layout import PaperFigure
lazy from testbed.analysis.figures.drawing.run_selection import analyse_run
lazy from testbed.analysis.figures.metric_vs_time import plot_metric_vs_time
lazy from testbed.analysis.figures.paper.along_sweep import plot_sweep_breakdown, plot_sweep_speedups
lazy from testbed.analysis.figures.paper.breakdown import plot_breakdown
lazy from testbed.analysis.figures.paper.final_scores import plot_final_scores
lazy from testbed.analysis.figures.paper.speedups import plot_speedups
lazy from testbed.analysis.figures.paper.time_to_target import plot_time_to_target
lazy from testbed.analysis.figures.peer_selection import plot_peer_selection
lazy from testbed.analysis.figures.timeline import timeline
lazy from testbed.analysis.figures.traffic import plot_traffic
lazy from testbed.analysis.measures.peer_selection import list_planning_algorithms
lazy from testbed.analysis.speed_tables import describe_unusable_baseline
lazy from testbed.runner.reporting.comparison import DirectoryComparison

log = logging.getLogger(__name__)


class Plots(ABC):
    """The figures of `testbed report --paper`. Only the speedups and the breakdown also cover a whole sweep."""

    def _get_comparison(self) -> DirectoryComparison | None:
        """Return the comparison of all configurations, or None if the class cannot hold a sweep."""
        return None

    @abstractmethod
    def _get_only_analysis(self) -> Comparison:
        """Return the comparison of the only configuration."""

    @abstractmethod
    def _find_label(self, algorithm: str | None) -> str:
        """Return the label of an algorithm, by default the fastest."""

    def _select_run(self, algorithm: str | None, seed: int | None) -> Comparison:
        try:
            run = analyse_run(self._get_only_analysis(), self._find_label(algorithm), seed)
        except ValueError as error:
            raise UserError(str(error)) from None
        assert run is not None
        return run

    def plot_curves(self) -> Figure | None:
        """Plot the score against time and traffic.

        Returns:
            The figure, or None if no model was evaluated.
        """
        return _finalise(plot_metric_vs_time(self._get_only_analysis()))

    def plot_times(self) -> Figure | None:
        """Plot each seed's time to target, with the median and its interval. Without a target, plot its final score.

        Returns:
            The figure, or None if no run reached the target.
        """
        comparison = self._get_only_analysis()
        return _finalise(plot_time_to_target(comparison) or plot_final_scores(comparison))

    def plot_speedups(self, baseline: str | None = None) -> Figure | None:
        """Plot the speedups in time to target, with 95% confidence intervals. For a sweep, plot them along its axis.

        Args:
            baseline: Label or name of the algorithm to compare with. Defaults to the one that is most often slowest.

        Returns:
            The figure, or None if there is nothing to compare.
        """
        label = self._find_label(baseline) if baseline else ""
        if comparison := self._get_comparison():
            sweep = replace(comparison.sweep, baseline=label)
            if label and (problem := describe_unusable_baseline(sweep)):
                log.warning("there are no speedups to plot, because %s", problem)
            if len(sweep.configs) > 1:
                return _finalise(plot_sweep_speedups(sweep, [results for _, results in comparison.configs]))
        return _finalise(plot_speedups(self._get_only_analysis(), label))

    def plot_breakdown(self) -> Figure | None:
        """Plot the fractions of time in which each worker computes and waits, in the first seed.

        For a sweep, plot their means over workers and seeds in each configuration.

        Returns:
            The figure, or None if no steps were recorded.
        """
        comparison = self._get_comparison()
        if comparison and len(comparison.configs) > 1:
            return _finalise(plot_sweep_breakdown(comparison.sweep, [results for _, results in comparison.configs]))
        return _finalise(plot_breakdown(self._get_only_analysis()))

    def plot_timeline(
        self,
        algorithm: str | None = None,
        seed: int | None = None,
        start: float | None = None,
        end: float | None = None,
    ) -> Figure | None:
        """Plot the steps and messages of one run, by default for a few rounds.

        Args:
            algorithm: Label or name. Defaults to the fastest.
            seed: Seed of the run. Defaults to the first.
            start: Start of the window in seconds.
            end: End of the window in seconds.

        Returns:
            The figure, or None if no steps were recorded.
        """
        return _finalise(timeline(self._select_run(algorithm, seed), start=start, end=end))

    def plot_traffic(self, algorithm: str | None = None, seed: int | None = None) -> Figure | None:
        """Plot the traffic between nodes and the utilisation of links in one run.

        Args:
            algorithm: Label or name. Defaults to the fastest.
            seed: Seed of the run. Defaults to the first.

        Returns:
            The figure, or None if no messages were recorded.
        """
        return _finalise(plot_traffic(self._select_run(algorithm, seed)))

    def plot_peers(self, algorithm: str | None = None, seed: int | None = None) -> Figure | None:
        """Plot how often each worker chooses each peer in one run, next to the probabilities of its policy.

        Args:
            algorithm: Label or name. Defaults to the first that has a policy, such as NetMax.
            seed: Seed of the run. Defaults to the first.

        Returns:
            The figure, or None if there is no such algorithm or it chose no peers.
        """
        planners = list_planning_algorithms(self._get_only_analysis().results)
        if algorithm is None and not planners:
            return None
        return _finalise(plot_peer_selection(self._select_run(algorithm or planners[0], seed)))


def _finalise(figure: PaperFigure | None) -> Figure | None:
    if figure is not None:
        finalise_layout(figure)
    return figure
