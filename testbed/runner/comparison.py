"""The comparison of finished runs, and its report: figures, a page, tables."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias, TypeVar

from testbed.atomic_write import write_whole
from testbed.errors import UserError, writing
from testbed.runner.finished_runs import code_differences, update_power, update_targets, with_changes_since

if TYPE_CHECKING:
    from matplotlib.figure import Figure

    from testbed.analysis.measures.summary import Summary
    from testbed.analysis.measures.sweep import Swept
    from testbed.record.results import Results
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep

    Parts: TypeAlias = Sequence[tuple[Mapping[str, str], Results]]
    """The value of each axis of a matrix, and the results for them."""

log = logging.getLogger(__name__)
EVERY = 5.0
"""seconds between messages about a long comparison."""
T = TypeVar("T")
COPY = "free that path, or copy the results"
"""What to do where a report cannot be written."""


@dataclass(frozen=True)
class OneExperiment:
    """The comparison of the algorithms of one experiment."""

    folder: Path
    results: Results
    summary: Summary
    target: str = ""
    """The folder inside `folder` for a report on another target than the experiment's own; empty for its own."""

    @property
    def answer(self) -> str:
        """Which algorithm reaches the target first, by how much, and how sure that is."""
        from testbed.analysis.text.headline import answer

        return answer(self.summary)

    @property
    def reason(self) -> str:
        """Why the first algorithm is ahead of the second; empty where one of them does not reach the target."""
        from testbed.analysis.text.explanation import pace_in_words

        labels = [result.algorithm for result in self.summary.ranked]
        return pace_in_words(self.results, *labels[:2]) if len(labels) > 1 else ""

    @property
    def parts(self) -> Parts:
        return [({}, self.results)]

    @property
    def swept(self) -> Swept:
        """The comparison as a sweep without axes."""
        from testbed.analysis.measures.sweep import swept_of

        return swept_of(self.folder.name, [({}, self.results, self.summary)])

    def figure(self) -> Figure:
        """Draw accuracy over time and over bytes sent."""
        from testbed.analysis.figures.comparison import time_to_accuracy

        return time_to_accuracy(self.results, self.summary)

    def files(self) -> Iterator[Path]:
        """Write the figures and the page, and yield each file once it is written."""
        from testbed.analysis.figures.class_distribution import draw_holdings
        from testbed.analysis.figures.comparison import draw
        from testbed.analysis.figures.energy import draw_energy
        from testbed.analysis.report.build import write_page

        folder = self.folder / self.target
        folder.mkdir(exist_ok=True)
        page = write_page(self.results, folder / "report.html", self.summary, _purposes(self.results))
        if not self.results.metrics.empty:
            yield from draw(self.results, folder, self.summary)
        yield from draw_energy(self.results, folder, self.summary)
        yield from draw_holdings(self.results, folder)
        yield page

    def write_paper(self) -> tuple[Path, int]:
        """Write tables and all figures for a paper; return their folder and how many files there are."""
        from testbed.analysis.exports import export
        from testbed.analysis.figures.render import draw_figures

        folder = self.folder / self.target / "paper"
        with writing(COPY):
            return folder, len([*export(self.results, folder), *draw_figures(self.results, folder)])


@dataclass(frozen=True)
class WholeSweep:
    """The comparisons of all combinations of a matrix, side by side."""

    folder: Path
    swept: Swept
    parts: Parts
    """Each combination that has a finished run."""
    unlike: tuple[str, ...] = ()
    """Runs made by other code than the latest, a line each."""
    target: str = ""
    """As in `OneExperiment`."""

    @property
    def answer(self) -> str:
        """Which algorithm reaches the target first, and in how many combinations."""
        from testbed.analysis.text.sweep import verdict

        return verdict(self.swept)

    def _build_example(self) -> Results:
        """Return the first combination, for captions, with the warnings of all combinations in place of its own."""
        from testbed.record.scale_error import ScaleError

        first = self.parts[0][1]
        return replace(
            first, runs=first.runs.assign(degraded=""), unlike=(*self.unlike, *self.swept.caveats),
            scale_errors={run.algorithm.label: ScaleError() for run in first.specs.values()},
        )  # fmt: skip

    def figure(self) -> Figure:
        """Draw the time to target over the matrix."""
        from testbed.analysis.figures.sweep import over_matrix

        return over_matrix(self.swept, self._build_example())

    def files(self) -> Iterator[Path]:
        """Write the table and the figure of all combinations. `testbed report FOLDER` writes the page of one."""
        from testbed.analysis.exports import as_cells
        from testbed.analysis.figures.comparison import save
        from testbed.analysis.measures.link_speed import speed_frame
        from testbed.analysis.text.link_speed import TABLE, speeds_in_markdown

        folder = self.folder / self.target
        folder.mkdir(exist_ok=True)
        yield write_whole(folder / "sweep.csv", as_cells(self.swept.frame()).to_csv(index=False))
        if self.swept.speeds:
            caveats = "".join(f"\n{line}.\n" for line in self.swept.caveats)
            yield write_whole(folder / TABLE, speeds_in_markdown(self.swept.speeds) + caveats)
            yield write_whole(folder / "link_speed.csv", as_cells(speed_frame(self.swept.speeds)).to_csv(index=False))
        yield from save(self.figure(), folder, "sweep")

    def write_paper(self) -> tuple[Path, int]:
        """Write the figure for a paper; its folder, and how many files it got."""
        from testbed.analysis.figures.render import write_figures
        from testbed.analysis.figures.sweep import sweep

        folder, example = self.folder / self.target / "paper", self._build_example()
        with writing(COPY):
            return folder, len(write_figures({"sweep": partial(sweep, self.swept, example)}, folder))


Comparison: TypeAlias = OneExperiment | WholeSweep


def aim_at(comparison: Comparison, written: str) -> Comparison:
    """The same runs, compared by another target, like "75 %" or "loss 0.5". UserError if they cannot be."""
    from testbed.analysis.measures.retarget import aimed_at
    from testbed.analysis.measures.summary import summarise
    from testbed.analysis.measures.sweep import summarise_sweep
    from testbed.spec.metric import METRICS
    from testbed.spec.sections.target import read_goal

    own = next(iter(comparison.parts[0][1].specs.values())).horizon
    try:
        metric, value = read_goal(written, own.metric)
    except ValueError as error:
        raise UserError(f"--target: {error}") from None
    goal = re.sub(r"[^\w.]+", "-", METRICS[metric].goal(value)).strip("-")  # a "%" begins a comment in LaTeX
    folder = f"target={goal}"
    try:
        parts = [(values, aimed_at(results, metric, value)) for values, results in comparison.parts]
        if isinstance(comparison, WholeSweep):
            swept = summarise_sweep(comparison.swept.name, parts)
            return replace(comparison, swept=swept, parts=parts, target=folder)
        results = parts[0][1]
        return replace(comparison, results=results, summary=summarise(results), target=folder)
    except ValueError as error:
        raise UserError(str(error)) from None


def compare(sweep: Sweep, results: Path) -> Comparison | None:
    """Compare the finished runs of a file's experiments; None if there are none."""
    from testbed.runner.scale_check import update_scale_errors

    update_scale_errors(sweep, results)
    update_targets(sweep, results)
    update_power(sweep, results)
    if sweep.swept:
        return compare_sweep(sweep, results)
    return compare_one(results / sweep.name, sweep.runs)


def compare_one(folder: Path, expected: Sequence[RunSpec] = ()) -> OneExperiment | None:
    """Compare the finished runs in an experiment's folder; None if there are none.

    `expected` are the runs that should be there. UserError if runs cannot be compared.
    """
    from testbed.analysis.measures.summary import summarise

    if (folder / "sweep.csv").is_file():
        log.warning("%s also holds a matrix, which is not compared; give one of the two another name", folder)
    found = _load(folder.parent, folder.name, expected)
    log_lost_runs(found)
    if not len(found.done):
        return None
    try:
        return OneExperiment(folder, found, summarise(found))
    except ValueError as error:
        raise UserError(f"{error}; move the runs that differ to a folder of their own") from None


def _load(results: Path, name: str, expected: Sequence[RunSpec] = ()) -> Results:
    """Load an experiment's results, which say if an algorithm of the user's own has changed since."""
    from testbed.record import load_results

    found = load_results(results, name, [(run.algorithm.label, run.seed) for run in expected])
    return with_changes_since(found, expected)


def compare_folder(folder: Path) -> Comparison | None:
    """Compare the finished runs below the folder of an experiment or a matrix; None if there are none."""
    if any(folder.glob("*/seed=*")):
        return compare_one(folder)
    parts = {run.parents[1].name for run in folder.glob("*/*/seed=*") if "=" in run.parents[1].name}
    known = _values_by_folder(folder)
    names = [name for name in known if name in parts] + sorted(parts - known.keys())
    values = [known.get(name) or dict(axis.split("=", 1) for axis in name.split(",")) for name in names]
    return _side_by_side(folder, [(one, _load(folder, name)) for one, name in zip(values, names, strict=True)])


def _values_by_folder(folder: Path) -> dict[str, dict[str, str]]:
    """Return each combination's values in the order of the matrix, by the name of its folder.

    They are read from the sweep's table, as names of folders lack some characters.
    """
    import pandas as pd

    from testbed.analysis.exports import from_cell
    from testbed.spec.matrix import folder_name

    if not (folder / "sweep.csv").is_file():
        return {}
    table = pd.read_csv(folder / "sweep.csv", dtype=str, keep_default_na=False)
    axes = table.loc[:, :"algorithm"].drop(columns="algorithm").drop_duplicates()
    rows = [
        {str(axis).removesuffix("_matrix"): from_cell(value) for axis, value in row.items()}
        for row in axes.to_dict("records")
    ]
    return {folder_name(row): row for row in rows}


def compare_sweep(sweep: Sweep, results: Path) -> WholeSweep | None:
    """Compare the finished runs of all combinations; None if there are none."""
    found, missing = [], []
    runs: dict[str, list[RunSpec]] = {}
    for run in sweep.runs:
        runs.setdefault(run.experiment, []).append(run)
    for part in _told(sweep.parts, "read"):
        if (results / part.experiment.name).is_dir():
            found.append((part.values, _load(results, part.experiment.name, runs[part.experiment.name])))
        else:
            missing.append(part.experiment.name)
    if missing:
        log.warning("%d of %d combinations have no results, like %s", len(missing), len(sweep.parts), missing[0])
    return _side_by_side(results / sweep.name, found)


def _told(combinations: Sequence[T], doing: str) -> Iterator[T]:
    """Yield each, and say every few seconds how far that is."""
    told = time.monotonic()
    for number, each in enumerate(combinations):
        if time.monotonic() > told + EVERY:
            log.info("%d of %d combinations %s", number, len(combinations), doing)
            told = time.monotonic()
        yield each


def _side_by_side(folder: Path, found: Parts) -> WholeSweep | None:
    from testbed.analysis.measures.sweep import summarise_sweep

    log_lost_runs(*(one for _, one in found))
    unlike = code_differences([one for _, one in found])
    for line in unlike:
        log.warning(line)
    done = [(values, one) for values, one in found if len(one.done)]
    if not done:
        return None
    try:
        swept = summarise_sweep(folder.name, _told(done, "compared"))
    except ValueError as error:
        raise UserError(f"{error}; move the runs that differ to a folder of their own") from None
    return WholeSweep(folder, swept, done, tuple(unlike))


def write_report(comparison: Comparison) -> Iterator[Path]:
    """Write the report, and yield each file once it is written. UserError if the folder cannot be written."""
    with writing(COPY):
        yield from comparison.files()


def _purposes(found: Results) -> dict[str, str]:
    """Return the description of each of the project's algorithms, by label. The user's own files are not imported."""
    from testbed.node.algorithm_info import describe_algorithms
    from testbed.node.algorithm_loader import NoSuchAlgorithm

    purposes = {}
    for run in found.specs.values():
        choice = run.algorithm
        with suppress(NoSuchAlgorithm):
            if choice.programs:
                purposes[choice.label] = "; ".join(program.run for program in choice.programs)
            elif not choice.file:
                purposes[choice.label] = describe_algorithms([choice.name])[0].purpose
    return purposes


def log_lost_runs(*every: Results) -> None:
    """Log which runs are missing, and why."""
    from testbed.analysis.measures.run_status import lost_in_words

    for found in every:
        where = f"{found.experiment}: " if len(every) > 1 else ""
        for text in lost_in_words(found):
            log.warning(f"{where}{text}")
