"""An experiment in brief: its answer, curves and numbers, read from the records of its finished runs."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeAlias

import numpy as np
from joblib import Memory

from testbed.analysis.measures.curves import deciding_steps, mean_curve
from testbed.analysis.measures.run_status import lost_in_words
from testbed.analysis.measures.summary import Summary, summarise
from testbed.analysis.text.caption import subtitle, warnings
from testbed.analysis.text.explanation import without_messages
from testbed.analysis.text.headline import answer
from testbed.errors import UserError
from testbed.paths import cache_folder
from testbed.record.calibration import FILE as CALIBRATION
from testbed.record.results import Results, load_results
from testbed.spec.run import RunSpec
from testbed.version import version
from testbed.web.runs import Run

log = logging.getLogger(__name__)
State: TypeAlias = tuple[tuple[str, int], ...]
"""The folder of each run and the calibration beside them, and when each was changed last."""
MOST_BYTES = 200_000_000
"""of the cache when a server starts."""
MOST_POINTS = 120
"""of a curve."""


@dataclass(frozen=True)
class Curve:
    """Scores over time; each holds until the next."""

    label: str
    """of the algorithm."""
    times: Sequence[float]
    """seconds of the run."""
    scores: Sequence[float]
    """mean over seeds."""
    range: tuple[Sequence[float], Sequence[float]] | None = None
    """lowest and highest over seeds, where there are several."""


@dataclass(frozen=True)
class Digest:
    """The finished runs of an experiment in brief."""

    answer: str
    caption: tuple[str, ...] = ()
    """what was run."""
    warnings: tuple[str, ...] = ()
    summary: Summary | None = None
    """None where no run is done, or runs cannot be compared."""
    curves: tuple[Curve, ...] = ()
    specs: dict[str, RunSpec] = field(default_factory=dict)
    """the first seed's spec of each algorithm, by label."""

    @property
    def controls(self) -> list[str]:
        """The labels of the controls."""
        return [label for label, spec in self.specs.items() if spec.algorithm.is_control]


def digest(folder: Path, state: State, version: str) -> Digest:
    """Read an experiment's finished runs, which are in this `state`, by this `version` of the project.

    ValueError if they cannot be compared.
    """
    # The others would take long, and tell only of bytes, energy and how workers spent their time.
    tables = ("metrics", "classes", "links", "notes")
    results = without_messages(load_results(folder.parent, folder.name, tables=tables))
    specs: dict[str, RunSpec] = {}
    for (label, _), spec in results.specs.items():
        specs.setdefault(label, spec)
    if results.done.empty:
        return Digest(f"No run of {folder.name} is done.", warnings=tuple(lost_in_words(results)), specs=specs)
    summary = summarise(results)
    doubts, curves = tuple(warnings(results)), _curves(results, summary)
    return Digest(answer(summary), tuple(subtitle(results)), doubts, summary, curves, specs)


def _curves(results: Results, summary: Summary) -> tuple[Curve, ...]:
    """A curve for each algorithm, to the horizon or, where runs end at their target, to the last evaluated model."""
    steps = deciding_steps(results)
    ends_early = any(spec.ends_early for spec in results.specs.values())
    curves = []
    for label, runs in steps.groupby("algorithm", sort=False):
        last = float(runs["time"].max()) if ends_early else summary.horizon
        points = np.unique(np.append(runs["time"].to_numpy(float), last))
        if len(points) > MOST_POINTS:
            points = points[np.linspace(0, len(points) - 1, MOST_POINTS).round().astype(int)]
        curve = mean_curve(runs, points)
        times, scores, low, high = (curve[name].round(5).to_list() for name in ("time", "mean", "low", "high"))
        if times:
            curves.append(Curve(str(label), times, scores, (low, high) if curve["seeds"].iloc[0] > 1 else None))
    return tuple(curves)


def _changed(file: Path) -> tuple[str, int]:
    """Return a file, and when it was changed last; 0 if there is none."""
    return str(file), file.stat().st_mtime_ns if file.exists() else 0


def _kept_on_disk() -> Callable[[Path, State, str], Digest]:
    """`digest`, which reads no records twice, even after a restart."""
    try:
        memory = Memory(cache_folder() / "digests", verbose=0)
        memory.reduce_size(bytes_limit=MOST_BYTES)
    except OSError:  # without a cache it only takes longer
        return digest
    kept: Callable[[Path, State, str], Digest] = memory.cache(digest)
    return kept


class Digests:
    """Makes digests in the background, one after another, and again only where runs have changed."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(1, "digests")
        self._digest = _kept_on_disk()
        self._made: dict[Path, tuple[State, Future[Digest]]] = {}

    def of(self, folder: Path, runs: Sequence[Run]) -> Future[Digest]:
        """The digest of an experiment with these runs, perhaps yet to be made."""
        state = (*((str(run.folder), run.changed) for run in runs), _changed(folder / CALIBRATION))
        known = self._made.get(folder)
        if known is None or known[0] != state:
            known = self._made[folder] = state, self._pool.submit(self._make, folder, state)
        return known[1]

    def at_once(self, folder: Path, runs: Sequence[Run]) -> Digest:
        """The same without waiting for those of other experiments."""
        future = self.of(folder, runs)
        if future.cancel():
            state, _ = self._made[folder]
            made: Future[Digest] = Future()
            self._made[folder] = state, made
            made.set_result(self._make(folder, state))
            return made.result()
        return future.result()

    def _make(self, folder: Path, state: State) -> Digest:
        """What cannot be read or compared is said in the answer, and tried again by the next server."""
        try:
            return self._digest(folder, state, version())
        except (UserError, ValueError, OSError) as error:
            return Digest(f"{(str(error) or 'Its records cannot be read').splitlines()[0]}.")
        except Exception as error:  # one damaged folder must not hide all others
            log.exception("%s cannot be read", folder)
            return Digest(f"{folder.name} cannot be read: {type(error).__name__}.")

    def wait(self, futures: Sequence[Future[Digest]], seconds: float) -> None:
        """Give those that are being made a moment, so that a page need not come twice."""
        wait(futures, seconds)

    def close(self) -> None:
        """Make no more."""
        self._pool.shutdown(wait=False, cancel_futures=True)
