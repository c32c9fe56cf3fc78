"""The table of what each site gains from taking part."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.failures.outages import iter_runs
from testbed.analysis.measures.site_scores import ALONE, POOLED, TOGETHER, SiteScores
from testbed.analysis.quantities import format_number
from testbed.analysis.tables import Cell, Column, Table, build_table, format_cell, format_score_cell
from testbed.analysis.text.formatting import capitalise
from testbed.listing import list_names
from testbed.spec.metric import SCORE_TOLERANCE

MIN_TEST_SAMPLES = 30
"""Number of test samples below which a site's scores are called unreliable."""
MIN_EPOCH_RATIO = 0.5
"""Fraction of the epochs of the best algorithm below which the reference has seen little of the data."""


class SiteResult(NamedTuple):
    """The scores of one configuration, with all that their table needs."""

    axis_values: Mapping[str, str]
    scores: SiteScores
    names: Mapping[str, str]
    remarks: tuple[str, ...] = ()
    """Clauses about outages and references."""

    def get_name(self, column: str) -> str:
        """Return the display name of the algorithm behind a column."""
        label = self.scores.labels.get(column, "")
        return self.names.get(label, label)


_Row = tuple[SiteResult, dict[Any, Any]]


def collect_sites(comparison: Comparison, axis_values: Mapping[str, str] = {}) -> SiteResult | None:
    """Return the scores by site of a configuration, if it has any."""
    if not isinstance(scores := comparison.site_comparison, SiteScores):
        return None
    config = SiteResult(axis_values, scores, comparison.display_names)
    outages = tuple(_describe_outages(scores, comparison))
    if POOLED in scores.labels and len(comparison.results.references) > 1:
        return config._replace(remarks=(f'"Pooled" is {config.get_name(POOLED)}', *outages))
    return config._replace(remarks=outages)


def tabulate_sites(
    comparisons: Iterable[tuple[Mapping[str, str], Comparison]], max_sites: int | None = None
) -> Table | None:
    """Call `build_site_table` for the configurations that have scores by site, given with their axis values."""
    return build_site_table([item for values, own in comparisons if (item := collect_sites(own, values))], max_sites)


def build_site_table(configs: Sequence[SiteResult], max_sites: int | None = None) -> Table | None:
    """Build the table of sites, or return None without configurations.

    Of more than `max_sites` sites, it keeps those with the most test samples.
    """
    if not configs:
        return None
    rows: list[_Row] = []
    for config in configs:
        frame = config.scores.frame
        frame = frame.assign(name=_name_sites(config.scores))
        if max_sites and len(frame) > max_sites:
            frame = frame.nlargest(max_sites, "test_samples")
        rows += [(config, row) for row in frame.to_dict("records")]
    notes = list(dict.fromkeys(note for config in configs for note in _list_notes(config)))
    if len(rows) < sum(len(config.scores.frame) for config in configs):
        notes.insert(0, f"{_count_gains(configs)} The report lists all sites.")

    columns: list[Column[_Row]] = [(axis, partial(_format_axis, axis)) for axis in configs[0].axis_values]
    columns += [("Site", lambda row: str(row[1]["name"])), ("Test samples", _format_count)]
    together, *others = {config.get_name(TOGETHER) for config in configs}
    headings = {ALONE: "Alone", TOGETHER: "Together" if others else f"Together ({together})"}
    headings[POOLED] = "Pooled (reference)"
    columns += [(heading, partial(_format_score, column)) for column, heading in headings.items()]
    if others:
        columns.append(("Together with", lambda row: row[0].get_name(TOGETHER)))
    return build_table(_format_title(configs), rows, columns, " ".join(notes))


def _format_title(configs: Sequence[SiteResult]) -> str:
    metric, *others = {config.scores.metric for config in configs}
    quantity = "score" if others else metric.label.removeprefix("test ")
    kinds = {config.scores.has_own_samples for config in configs}
    if kinds == {False}:
        return f"Final {quantity} on the test set that all sites share"
    title = f"Final {quantity} on each site's own test samples"
    return f"{title}, or else on the shared test set" if False in kinds else title


def _name_sites(scores: SiteScores) -> list[str]:
    """Name each row after its site, and also after its data unless the site's name identifies that."""
    frame = scores.frame
    names = []
    for site, data, is_divided in zip(frame["site"], frame["data"], frame["site"].duplicated(keep=False), strict=True):
        is_implied = site.casefold() in data.casefold() and not is_divided
        names.append(f"{site} ({data})" if data and not is_implied else site)
    return names


def _format_axis(axis: str, row: _Row) -> str:
    return row[0].axis_values.get(axis, "")


def _format_count(row: _Row) -> Cell | None:
    config, site = row
    return format_cell(site["test_samples"], "{:,.0f}".format) if config.scores.has_own_samples else None


def _format_score(column: str, row: _Row) -> Cell | str | None:
    config, site = row
    if column not in config.scores.labels:
        return None
    return format_score_cell(config.scores.metric, site[column]) or Cell("-")


def _count_gains(configs: Sequence[SiteResult]) -> str:
    """Say how many sites gain and lose, over all configurations."""
    column = TOGETHER if any(TOGETHER in config.scores.labels for config in configs) else POOLED
    gains: list[float] = []
    for config in configs:
        frame = config.scores.frame
        gains += list(config.scores.metric.sign * (frame[column] - frame[ALONE]).dropna())
    num_better = sum(gain > SCORE_TOLERANCE for gain in gains)
    num_worse = sum(gain < -SCORE_TOLERANCE for gain in gains)
    scope = f"at {num_better} of {len(gains)} sites" if len(configs) == 1 else f"in {num_better} of {len(gains)} rows"
    return f"{capitalise(column)} is better than alone {scope}, and worse {scope.split(maxsplit=1)[0]} {num_worse}."


def _describe_outages(scores: SiteScores, comparison: Comparison) -> Iterator[str]:
    """Say which columns have the scores of models that an outage stopped or reset."""
    for column, label in scores.labels.items():
        incidents = comparison.summary.incidents[label]
        if incidents.stalls or incidents.worker_failures:
            yield f'an outage interrupted the training for "{capitalise(column)}"'
    hosts = []
    for run in iter_runs(comparison.results):
        if run.spec.algorithm.label == scores.labels[ALONE]:
            failed = {failure.host for failure in run.failures}
            hosts += [worker for worker in run.spec.network.workers if worker in failed]
    if hosts:
        workers = list_names(list(dict.fromkeys(hosts)))
        yield f'outages of {workers} may lower "Alone", which has a dash if a worker is down at the end of any run'


def _list_notes(config: SiteResult) -> Iterator[str]:
    """Yield a sentence for each reason why the scores could mislead."""
    frame = config.scores.frame
    if (frame["workers"] > 1).any():
        yield "\"Alone\" is the mean of a site's workers, each of which trains on only its share of the site's data."
    if frame["test_samples"].between(1, MIN_TEST_SAMPLES - 1).any():
        yield f"Scores on fewer than {MIN_TEST_SAMPLES} test samples are unreliable, even with more seeds."
    scope = "".join(f"with {axis} = {value}, " for axis, value in config.axis_values.items())
    for text in config.remarks:
        yield capitalise(f"{scope}{text}.")
    epochs = config.scores.epochs
    if epochs.keys() >= {POOLED, TOGETHER} and epochs[POOLED] < MIN_EPOCH_RATIO * epochs[TOGETHER]:
        counts = f"{format_number(epochs[POOLED])} epochs, against {format_number(epochs[TOGETHER])}"
        text = f"{scope}the reference trained for only {counts} for {config.get_name(TOGETHER)}"
        yield f"{capitalise(text)}; for equal work, replace horizon.time with horizon.epochs."
