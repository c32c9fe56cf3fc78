"""The experiments of a folder as cards: answer, thumbnail, how runs go, and what to filter them by."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path

from testbed.analysis.measures.summary import Summary
from testbed.analysis.measures.sweep import Swept, Values
from testbed.analysis.text.caption import network_in_words
from testbed.analysis.text.link_speed import TABLE
from testbed.analysis.text.sweep import verdict
from testbed.network.scaling import scaled_network
from testbed.spec.metric import METRICS
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import CONTROL, RunSpec
from testbed.spec.spec_yaml import read_spec_yaml
from testbed.web.chart import Chart, Stroke, draw, legend_of, strokes
from testbed.web.compare import Experiment, describe_workload
from testbed.web.runs import Found, Run, Runs, commands_under_way
from testbed.web.summary import Curve, Digest, Digests

REPORTS = ("report.html", "sweep.png")
MOST_PANELS = 12
"""of a sweep's thumbnail."""
PATIENCE = 0.5
"""Seconds that a page waits for answers that are being made."""


@dataclass(frozen=True)
class Card:
    """An experiment, or all combinations of a sweep."""

    path: str
    """of its folder, below the served one."""
    name: str
    answer: str
    """empty while runs go on, or their records are being read."""
    caption: str
    """what was run."""
    under_way: tuple[str, ...]
    """how far commands are that carry out runs of it."""
    runs: tuple[str, ...]
    """a line for each."""
    outcomes: Mapping[str, int]
    """how many of them are done, failed, ..."""
    charts: tuple[Chart, ...]
    report: str
    """its file, or a sweep's figure; empty while there is none."""
    networks: frozenset[str]
    algorithms: frozenset[str]
    is_read: bool

    @property
    def legend(self) -> list[Stroke]:
        """The lines in its charts."""
        return list(legend_of(self.charts).values())

    def matches(self, network: str, algorithm: str, words: str) -> bool:
        """Whether it passes these filters, each of which may be empty."""
        return (
            (not network or network in self.networks)
            and (not algorithm or algorithm in self.algorithms)
            and all(word in f"{self.path} {self.name}".lower() for word in words.lower().split())
        )


class Library:
    """All results below a folder."""

    def __init__(self, root: Path) -> None:
        self.root = root.resolve()
        self._runs, self._digests = Runs(), Digests()
        self._drawn: dict[Path, tuple[tuple[tuple[Path, int], ...], Card]] = {}

    def close(self) -> None:
        """Read no further records."""
        self._digests.close()

    def experiments(self, folder: Path) -> dict[Path, Found]:
        """The folders at or below `folder` that hold experiments, with their runs."""
        return self._runs.below(folder)

    def cards(self, folder: Path) -> list[Card]:
        """The experiments below `folder`, the latest first. Those in one folder, as of a sweep, share a card."""
        together: dict[Path, dict[Path, Found]] = {}
        for experiment, found in self.experiments(folder).items():
            if experiment != folder:  # which has trials at most, or its page would be another
                entry = folder / experiment.relative_to(folder).parts[0]
                together.setdefault(entry, {})[experiment] = found
        digests = {entry: self._start(parts) for entry, parts in _latest_first(together)}
        self._digests.wait([one for its in digests.values() for one in its.values()], PATIENCE)
        return [self._card(entry, together[entry], its) for entry, its in digests.items()]

    def _start(self, parts: Mapping[Path, Found]) -> dict[Path, Future[Digest]]:
        """Have the records read of all that has ended; what goes on is shown by its reports."""
        ended = {folder: found.runs for folder, found in parts.items() if found.runs and not _goes_on(found.runs)}
        return {folder: self._digests.of(folder, runs) for folder, runs in ended.items()}

    def _card(self, entry: Path, parts: Mapping[Path, Found], futures: Mapping[Path, Future[Digest]]) -> Card:
        """A card as it was drawn before, but for the report, unless anything has changed since."""
        digests = {path: one.result() for path, one in futures.items() if one.done() and not one.cancelled()}
        settled = len(digests) == sum(bool(found.runs) for found in parts.values())
        state = tuple((run.folder, run.changed) for found in parts.values() for run in [*found.runs, *found.trials])
        known, card = self._drawn.get(entry, (None, None))
        if card is None or known != state or not settled:
            card = _draw_card(entry, parts, digests, len(digests) == len(futures))
            if settled and not card.under_way:
                self._drawn[entry] = state, card
        return replace(card, path=entry.relative_to(self.root).as_posix(), report=_report(entry))

    def read(self, folder: Path) -> Iterator[Experiment]:
        """The experiment in a folder; nothing where there is none, and each combination of a sweep."""
        for experiment, found in self.experiments(folder).items():
            if found.runs:
                goes_on, name = _goes_on(found.runs), experiment.relative_to(self.root).as_posix()
                digest = None if goes_on else self._digests.at_once(experiment, found.runs)
                yield Experiment(
                    "" if experiment == self.root else name,
                    experiment.name if experiment == self.root else name,
                    tuple(found.runs),
                    digest or Digest(""),
                    (digest.curves if digest else ()) or live_curves(found.runs),
                    next(iter(digest.specs.values()), None) if digest else spec_of(found.runs),
                    tuple(commands_under_way([*found.runs, *found.trials])) if goes_on else (),
                    _report(experiment),
                )


def _report(folder: Path) -> str:
    return next((name for name in REPORTS if (folder / name).exists()), "")


def _draw_card(entry: Path, parts: Mapping[Path, Found], digests: Mapping[Path, Digest], is_read: bool) -> Card:
    runs = [run for found in parts.values() for run in found.runs]
    trials = [run for found in parts.values() for run in found.trials]
    under_way = tuple(commands_under_way([*runs, *trials]))
    specs = [spec for one in digests.values() for spec in one.specs.values()]
    specs += filter(None, (spec_of(found.runs) for found in parts.values() if _goes_on(found.runs)))
    labels = {run.folder.parent.name for run in runs}
    outcomes = [run.outcome for run in runs]
    panels = [thumbnail(path.name, found.runs, digests.get(path), labels) for path, found in parts.items()]
    return Card(
        path="",
        name=entry.name,
        answer="" if under_way or not is_read else _answer(entry, digests),
        caption=_caption(specs),
        under_way=under_way,
        runs=tuple(run.in_words() for run in [*runs, *(run for run in trials if run.goes_on)]),
        outcomes={word: outcomes.count(word) for word in dict.fromkeys(outcomes)},
        charts=tuple(filter(None, panels))[:MOST_PANELS],
        report="",
        networks=frozenset(spec.network.name for spec in specs),
        algorithms=frozenset(labels),
        is_read=is_read,
    )


def _latest_first(together: Mapping[Path, Mapping[Path, Found]]) -> list[tuple[Path, Mapping[Path, Found]]]:
    def latest(parts: Mapping[Path, Found]) -> int:
        return max((run.changed for found in parts.values() for run in [*found.runs, *found.trials]), default=0)

    return sorted(together.items(), key=lambda item: -latest(item[1]))


def _goes_on(runs: Iterable[Run]) -> bool:
    return any(run.goes_on for run in runs)


def _answer(entry: Path, digests: Mapping[Path, Digest]) -> str:
    if entry in digests and len(digests) == 1:
        return digests[entry].answer
    compared: list[tuple[Values, Summary]] = [({}, one.summary) for one in digests.values() if one.summary]
    if not compared:
        return f"No run of {entry.name} is done."
    if (entry / TABLE).is_file():  # its runs ended before anybody could reach a target
        return f"How fast links have to be: see {TABLE}."
    return verdict(Swept(entry.name, tuple(compared)))


def _caption(specs: list[RunSpec]) -> str:
    distinct = dict.fromkeys((spec.network, spec.workload.scale) for spec in specs)
    networks = list(dict.fromkeys(network_in_words(scaled_network(network, 1 / scale)) for network, scale in distinct))
    work = list(dict.fromkeys(map(describe_workload, specs)))
    if len(networks) > 1:
        networks = [f"{len(networks)} networks"]
    return "; ".join([*networks, *work[:2]])


def spec_of(runs: Iterable[Run]) -> RunSpec | None:
    """The first spec that can be read: all runs of an experiment share network and workload."""
    for run in runs:
        with suppress(OSError, ValueError, SpecError):
            return _read_spec(run.folder / "spec.yaml")
    return None


@lru_cache(maxsize=1000)
def _read_spec(path: Path) -> RunSpec:
    return read_spec_yaml(path.read_text(), str(path))


def live_curves(runs: Iterable[Run]) -> tuple[Curve, ...]:
    """A curve for each run, as far as it has come."""
    reports = [(run.folder.parent.name, run.report) for run in runs if run.report is not None and run.report.curve]
    return tuple(Curve(label, *zip(*report.curve, strict=True)) for label, report in reports)


def thumbnail(title: str, runs: list[Run], digest: Digest | None, labels: Iterable[str]) -> Chart | None:
    """The curves of an experiment: of its records, or as far as its runs have come. None if there are none yet."""
    curves = (digest.curves if digest is not None else ()) or live_curves(runs)
    if not curves:
        return None
    style = strokes([*labels, *(curve.label for curve in curves)], digest.controls if digest else [CONTROL])
    drawn = [(style[curve.label], curve) for curve in curves]
    if digest is not None and digest.summary is not None:
        summary = digest.summary
        return draw(title, drawn, summary.metric, [summary.target], max(curve.times[-1] for curve in curves))
    report = next(run.report for run in runs if run.report is not None)
    goals = [spec.horizon.target] if _goes_on(runs) and (spec := spec_of(runs)) is not None else []
    return draw(title, drawn, METRICS[report.metric], goals, report.horizon)
