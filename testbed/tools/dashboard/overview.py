"""The overview page: one card per experiment, sweep or `advise`, with its headline, thumbnail and run status."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import groupby
from pathlib import Path

from testbed.analysis.algorithm_names import PUBLISHED_NAMES, format_algorithm
from testbed.analysis.measures.cost.link_speed import join_measurements
from testbed.analysis.report.curves import find_log_start, list_curve_notes
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.axis_labels import format_configuration
from testbed.analysis.text.environment import describe_network
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.link_speed import TABLE_FILE
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.analysis.text.workload import describe_model_size
from testbed.errors import UserError
from testbed.listing import format_count, list_names
from testbed.network.scaling import scale_network
from testbed.record.caveat import Caveat, select_caveats
from testbed.record.completeness import Scope, check_completeness, read_scope
from testbed.record.progress_file import estimate_last_end
from testbed.record.symlinks import SWEEP_FILES, check_symlinks, is_inside
from testbed.runner.reporting.axis_values import find_axis_values
from testbed.runner.reporting.generated_files import read_partial_note
from testbed.runner.tuner.tuning_trials import TRIALS_DIR
from testbed.spec.metric import METRICS
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import CONTROL, RunSpec
from testbed.spec.spec_yaml import read_spec_yaml
from testbed.tools.dashboard.chart import (
    Chart,
    LineStyle,
    assign_line_styles,
    merge_legends,
    plot_curves,
    plot_sweep_panels,
)
from testbed.tools.dashboard.compare import Experiment, describe_workload
from testbed.tools.dashboard.runs import ExperimentRuns, Run, RunScanner, Stage, describe_active_commands
from testbed.tools.dashboard.summary import Curve, Detail, PageData, SummaryLoader
from testbed.tools.what_if.findings import has_findings

REPORT_FILES = ("report.html", "sweep.png")
MAX_PANELS = 1
"""Maximum number of panels in the thumbnail of a sweep. More would leave no space for axes."""
LOAD_TIMEOUT = 0.5
"""Seconds that a request waits for summaries that are still loading."""
_RunsByDir = Mapping[Path, ExperimentRuns]


@dataclass(frozen=True)
class Card:
    """Overview of one experiment or sweep."""

    path: str
    """Directory relative to the served root."""
    name: str
    headline: str
    """Headline result; empty while runs are active or results are loading."""
    caption: str
    """Description of the network and workload."""
    status_lines: tuple[str, ...]
    """Status line of each command that is running the experiment."""
    runs: tuple[str, ...]
    """Status line of each run."""
    outcomes: Mapping[str, int]
    """Number of runs by outcome."""
    charts: tuple[Chart, ...]
    report: str
    """File name of the report or sweep figure; empty if there is none yet."""
    networks: frozenset[str]
    algorithms: frozenset[str]
    loaded: bool
    experiments: tuple[Experiment, ...] = ()
    sweep: SweepSummary | None = None
    """The finished configurations, if this is a sweep."""
    stage: Stage | None = None
    """The latest stage, if this is the result of `advise`."""
    partial_note: str = ""
    """The sentence with which the report is marked as partial, if it is."""

    def list_problems(self, is_active: bool) -> list[Caveat]:
        """Return the errors and warnings about the finished runs."""
        summarised = [entry for entry in self.experiments if entry.data.summary or self.sweep]
        return list_problems(summarised, self.sweep, is_active)

    @property
    def legend(self) -> list[LineStyle]:
        """Line styles used in the card's charts."""
        return list(merge_legends(self.charts).values())

    def matches(self, network: str, algorithm: str, query: str) -> bool:
        """Return whether the card matches all non-empty filters."""
        return (
            (not network or network in self.networks)
            and (not algorithm or algorithm in self.algorithms)
            and all(word in f"{self.path} {self.name}".lower() for word in query.lower().split())
        )


class ResultIndex:
    """Cached index of all results under a directory."""

    def __init__(self, root: Path) -> None:
        self.root = root.resolve()
        self._scanner, self._loader = RunScanner(), SummaryLoader()
        self._cards: dict[Path, tuple[tuple[tuple[Path, int], ...], Card]] = {}

    def close(self) -> None:
        """Stop loading results in the background."""
        self._loader.close()

    def find_experiments(self, path: Path) -> dict[Path, ExperimentRuns]:
        """Find the experiment directories under `path`, inclusive, and their runs."""
        return self._scanner.scan(path)

    def build_cards(self, path: Path) -> list[Card]:
        """Build a card for each experiment under `path`, newest first.

        The configurations of a sweep share a card. The stages of `advise` have the card of the latest one.
        """
        groups: dict[Path, dict[Path, ExperimentRuns]] = {}
        for experiment, group in self.find_experiments(path).items():
            if experiment != path:  # `path` itself can only contain tuning trials here
                entry = path / experiment.relative_to(path).parts[0]
                groups.setdefault(entry, {})[experiment] = group
        entries = sorted(groups, key=lambda entry: -_get_latest_mtime(groups[entry]))
        entries = [entry for entry in entries if not has_findings(entry)]  # their experiment's report shows them
        latest: dict[object, Path] = {}
        for entry in sorted(entries, key=lambda entry: _rank_stage(entry, groups[entry])):
            latest[(stage.advice if (stage := Stage.parse(entry.name)) else entry)] = entry
        entries = [entry for entry in entries if entry in latest.values()]
        summaries = {entry: self._start_loading(groups[entry]) for entry in entries}
        self._loader.wait([future for futures in summaries.values() for future in futures.values()], LOAD_TIMEOUT)
        return [self._get_card(entry, groups[entry], futures) for entry, futures in summaries.items()]

    def _start_loading(self, groups: _RunsByDir) -> dict[Path, Future[PageData]]:
        """Start loading the finished experiments. Active experiments are shown from their progress files."""
        finished = {path: group.runs for path, group in groups.items() if group.runs and not _any_active(group.runs)}
        return {path: self._loader.submit(path, runs) for path, runs in finished.items()}

    def _get_card(self, entry: Path, groups: _RunsByDir, futures: Mapping[Path, Future[PageData]]) -> Card:
        """Return the cached card, rebuilding it if any run has changed. The report link is always refreshed."""
        summaries = {path: task.result() for path, task in futures.items() if task.done() and not task.cancelled()}
        complete = len(summaries) == sum(bool(group.runs) for group in groups.values())
        key = tuple((run.path, run.mtime_ns) for group in groups.values() for run in [*group.runs, *group.trials])
        key += tuple((path, path.stat().st_mtime_ns) for path in (entry, *groups))  # the plan, and sweep.csv
        cached_key, card = self._cards.get(entry, (None, None))
        if card is None or cached_key != key or not complete:
            experiments = {
                path: self._build_experiment(path, group, summaries.get(path)) for path, group in groups.items()
            }
            card = _build_card(entry, groups, experiments, len(summaries) == len(futures))
            is_refused = any(run.refusal for group in groups.values() for run in group.runs)
            if complete and not card.status_lines and not is_refused:
                self._cards[entry] = key, card
        location = entry.relative_to(self.root).as_posix()
        return replace(card, path=location, report=_find_report(entry), partial_note=read_partial_note(entry))

    def describe_progress(self, path: Path) -> tuple[str, ...]:
        """Return the status lines of the experiment or sweep in `path`, or of the sweep to which it belongs."""
        if "=" in path.name and path != self.root:
            return tuple(f"Whole sweep: {line}" for line in self.describe_progress(path.parent))
        return _describe_progress(path, self.find_experiments(path))

    def read(self, path: Path, detail: Detail = Detail.BRIEF) -> Iterator[Experiment]:
        """Yield the experiment in `path`, if any, or each configuration of a sweep. See `load_summary`."""
        for experiment, group in (experiments := self.find_experiments(path)).items():
            if group.runs:
                data = None if _any_active(group.runs) else self._loader.load_now(experiment, group.runs, detail)
                yield self._build_experiment(experiment, group, data)
            elif len(experiments) == 1:
                num_done = sum(run.outcome == "done" for run in group.trials)
                data = PageData(f"Tuning is incomplete, after {format_count(num_done, 'trial run')}.")
                yield self._build_experiment(experiment, group, data)

    def read_run(self, path: Path) -> Experiment | None:
        """Return the experiment that consists only of the run in `path`, or None if there is no such run."""
        if (run := self._scanner.read_run(path)) is None:
            return None
        data = None if run.active else self._loader.load_now(path.parents[1], [run], Detail.FULL, only=True)
        return self._build_experiment(path.parents[1], ExperimentRuns([run]), data)

    def _build_experiment(self, path: Path, group: ExperimentRuns, data: PageData | None) -> Experiment:
        active = _any_active(group.runs)
        relative = path.relative_to(self.root).as_posix() if self.root in path.parents else ""
        names = {run.label: PUBLISHED_NAMES.get(run.label, run.label) for run in group.runs}
        specs = data.specs if data else {}
        if active:
            first_runs = {run.label: run for run in reversed(group.runs)}
            specs = {label: spec for label, run in first_runs.items() if (spec := read_first_spec([run]))}
        names |= {label: format_algorithm([spec.algorithm]) for label, spec in specs.items()}
        return Experiment(
            relative,
            relative or path.name,
            tuple(group.runs),
            data or PageData(""),
            (data.curves if data else ()) or (build_live_curves(group.runs) if data or active else ()),
            next(iter(specs.values()), None),
            _describe_progress(path, {path: group}) if active or _any_active(group.trials) else (),
            _find_report(path),
            names | dict(data.summary.display_names if data and data.summary else {}),
            partial_note=read_partial_note(path),
        )


def _read_scope(path: Path) -> Scope:
    try:
        check_symlinks(path)
        return read_scope(path)
    except OSError, UserError:  # reported when the results are loaded
        return Scope()


def _describe_progress(path: Path, groups: _RunsByDir) -> tuple[str, ...]:
    """Return a line for each active command. One that executes only some runs is followed by the count of all."""
    runs = [run for group in groups.values() for run in group.runs]
    started = [*runs, *(run for group in groups.values() for run in group.trials)]
    if "=" in path.name:  # the command's other runs are in other configurations
        return ("Running",) if _any_active(started) else ()
    # The process of an interrupted command may live on, as in a notebook.
    interrupted = {run.report.owner for run in started if run.report and run.outcome == "stopped"}
    current = [run for run in started if run.report and run.report.owner not in interrupted]
    lines = tuple(describe_active_commands(current))
    batch_sizes = {run.report.owner.num_runs for run in runs if run.active and run.report}
    if lines and batch_sizes and len((scope := _read_scope(path)).runs) > max(batch_sizes):
        lines += (f"{len(scope.list_finished()):,} of all {len(scope.runs):,} runs have finished",)
    return lines


def _find_report(path: Path) -> str:
    if (stage := Stage.parse(path.name)) and stage.is_probe:  # its warnings assume runs of full length
        return ""
    return next((name for name in REPORT_FILES if (path / name).exists()), "")


def _rank_stage(entry: Path, groups: _RunsByDir) -> tuple[bool, int, int]:
    """Return a key that sorts the stage of `advise` that represents it last."""
    stage = Stage.parse(entry.name) or Stage("", 0, 0)
    return any(_any_active([*group.runs, *group.trials]) for group in groups.values()), stage.index, stage.attempt


def list_stages(path: Path) -> dict[str, Stage]:
    """Return the stages, in order and by directory name, of the `advise` command to which a directory belongs."""
    if (own := Stage.parse(path.name)) is None:
        return {}
    stages = [(stage, item.name) for item in path.parent.iterdir() if (stage := Stage.parse(item.name))]
    return {name: stage for stage, name in sorted(stages) if stage.advice == own.advice}


def build_sweep(root: Path, experiments: Iterable[Experiment]) -> SweepSummary | None:
    """Summarise the finished configurations of the sweep in `root`, or return None if it is not a sweep."""
    pages = {Path(entry.path).name: entry.data for entry in experiments}
    summaries = {name: page.summary for name, page in pages.items()}
    finished = {name: summary for name, summary in summaries.items() if summary}
    if root.name == TRIALS_DIR or not finished or not all("=" in name and (root / name).is_dir() for name in summaries):
        return None
    if not all(is_inside(root / name, root) for name in SWEEP_FILES):
        return None
    try:
        values = find_axis_values(root, finished)
    except OSError, ValueError, KeyError, UserError:  # a file with the axis values is corrupt
        return None
    if len({tuple(axes) for axes in values.values()}) > 1:  # the matrix has changed
        return None
    configs = tuple((axes, finished[name]) for name, axes in values.items())
    curves = join_measurements([(axes, pages[name].link) for name, axes in values.items()])
    notes = check_completeness((path for page in pages.values() for path in page.outcomes), _read_scope(root))
    return SweepSummary(root.name, configs, bandwidth_curves=curves, own_caveats=notes)


def arrange_configurations(root: Path, experiments: Iterable[Experiment]) -> Iterator[Experiment]:
    """Yield experiments, with the finished configurations of each sweep in its order and named by their values."""
    for parent, items in groupby(experiments, lambda entry: Path(entry.path).parent):
        group = list(items)
        if sweep := build_sweep(root / parent, group):
            by_summary = {id(entry.data.summary): entry for entry in group}
            for values, summary in sweep.configs:
                text = re.sub(r"(?<=\d) ", "\N{NO-BREAK SPACE}", format_configuration(values))
                yield replace(by_summary[id(summary)], name=f"{parent if parent.name else sweep.name}: {text}")
        yield from (entry for entry in group if not (sweep and entry.data.summary))


def describe_unfinished_sweep(root: Path) -> str:
    """Count the finished runs of a sweep that lacks some. Its configurations' headlines count only their own."""
    scope = _read_scope(root)
    note = scope.check_finished() if any(run.parents[1] != root for run in scope.runs) else None
    return f"{root.name}: {note.text}." if note else ""


def list_problems(experiments: Sequence[Experiment], sweep: SweepSummary | None, is_active: bool) -> list[Caveat]:
    """Return the errors and warnings of several experiments. While their command `is_active`, runs may be missing."""
    problems = _merge_problems(experiments, sweep)
    if not is_active:
        return problems
    others = [caveat for caveat in problems if caveat.kind != "excluded"]
    failed = []
    for entry in experiments:
        scope = f" with {Path(entry.path).name}" if experiments[1:] else ""
        runs = [run for run in entry.runs if run.outcome == "failed"]
        failed += [f"{entry.names.get(run.label, run.label)} seed {run.seed}{scope}" for run in runs]
    if not failed:
        return others
    return [Caveat("excluded", "error", f"{format_count(len(failed), 'run')} failed: {list_names(failed)}"), *others]


def _merge_problems(experiments: Sequence[Experiment], sweep: SweepSummary | None) -> list[Caveat]:
    """List each problem once. Those of a sweep name their configurations."""
    if sweep is None:
        return list(dict.fromkeys(caveat for entry in experiments for caveat in entry.problems))
    problems = []
    for entry in experiments:
        scope = "" if entry.data.summary else f"With {Path(entry.path).name}: "
        problems += [replace(caveat, text=scope + caveat.text) for caveat in entry.problems]
    stored = {caveat for _, summary in sweep.configs for caveat in summary.caveats}
    return [*select_caveats(sweep.caveats), *dict.fromkeys(caveat for caveat in problems if caveat not in stored)]


def format_directory_headline(path: Path, sweep: SweepSummary) -> str:
    """Return the headline of the sweep in `path`."""
    if (path / TABLE_FILE).is_file() and not sweep.bandwidth_curves:  # too few of its runs remain
        return f"Required bandwidth: see {TABLE_FILE}."
    return format_sweep_headline(sweep, brief=True)


def _build_card(entry: Path, groups: _RunsByDir, experiments: Mapping[Path, Experiment], loaded: bool) -> Card:
    runs = [run for group in groups.values() for run in group.runs]
    trials = [run for group in groups.values() for run in group.trials]
    status_lines, items = _describe_progress(entry, groups), tuple(experiments.values())
    specs = [spec for item in items for spec in (item.spec, *item.data.specs.values()) if spec]
    labels, outcomes, stage = {run.label for run in runs}, [run.outcome for run in runs], Stage.parse(entry.name)
    outcomes += ["not started" for path in _read_scope(entry).runs if not path.exists()]
    is_final = loaded and not status_lines
    sweep = None
    if is_final and not (entry in groups and groups[entry].runs):  # a sweep's own directory has only trials
        sweep = build_sweep(entry, [item for item in items if item.runs])
    headline = experiments[entry].data.headline if entry in experiments else ""
    if sweep:
        charts = plot_sweep_panels(sweep)
    else:
        active_first = sorted(experiments.items(), key=lambda item: not item[1].status_lines)
        shown = [(path, item) for path, item in active_first if item.curves][:MAX_PANELS]
        charts = []
        for path, item in shown:
            title = "" if path == entry else path.name
            if chart := plot_thumbnail(title, list(item.runs), item.data, labels):
                charts.append(chart)
    if sweep:
        headline = format_directory_headline(entry, sweep)
    elif is_final and not headline:
        num_finished = sum(item.data.summary is not None for item in items)
        headline = (
            f"{format_count(num_finished, 'experiment')}." if num_finished else f"No run of {entry.name} has finished."
        )
    headline = next((run.refusal for run in runs if run.refusal), headline)
    if stage and not stage.is_last and is_final:
        headline = "No recommendation yet; repeat the command to resume."
    lines = [run.describe(_name_run(item, run, len(items) > 1)) for item in items for run in item.runs]
    return Card(
        path="",
        name=stage.advice if stage else entry.name,
        headline=headline if is_final else "",
        caption=_format_caption(specs, by_size=bool(sweep and sweep.bandwidth_curves)),
        status_lines=status_lines,
        runs=(*lines, *(run.describe() for run in trials if run.active)),
        outcomes={outcome: outcomes.count(outcome) for outcome in dict.fromkeys(outcomes)},
        charts=tuple(charts[:MAX_PANELS]),
        report="",
        networks=frozenset(spec.network.name for spec in specs),
        algorithms=frozenset(labels),
        loaded=loaded,
        experiments=items,
        sweep=sweep,
        stage=stage,
    )


def _name_run(experiment: Experiment, run: Run, with_directory: bool) -> str:
    return (f"{Path(experiment.path).name}, " if with_directory else "") + experiment.names[run.label]


def _get_latest_mtime(groups: _RunsByDir) -> int:
    return max((run.mtime_ns for group in groups.values() for run in [*group.runs, *group.trials]), default=0)


def _any_active(runs: Iterable[Run]) -> bool:
    return any(run.active for run in runs)


def _format_caption(specs: list[RunSpec], by_size: bool = False) -> str:
    distinct = dict.fromkeys((spec.network, spec.workload.scale) for spec in specs)
    networks = list(dict.fromkeys(describe_network(scale_network(network, 1 / scale)) for network, scale in distinct))
    workloads = list(dict.fromkeys(map(describe_workload, specs)))
    if by_size and all(spec.workload.payload for spec in specs):
        workloads = list(dict.fromkeys(describe_model_size(spec.workload) for spec in specs))
    if len(networks) > 1:
        networks = [f"{len(networks)} networks"]
    return "; ".join([*networks, *workloads[:2]])


def read_first_spec(runs: Iterable[Run]) -> RunSpec | None:
    """Return the first readable spec. All runs of an experiment share the network and workload."""
    for run in runs:
        with suppress(OSError, ValueError, SpecError):
            return _read_spec(run.path / "spec.yaml")
    return None


@lru_cache(maxsize=1000)
def _read_spec(path: Path) -> RunSpec:
    return read_spec_yaml(path.read_text(), str(path))


def build_live_curves(runs: Iterable[Run]) -> tuple[Curve, ...]:
    """Return the partial curve of each run from its progress file."""
    curves = []
    for run in runs:
        if run.report is not None and run.report.curve:
            label, spec = run.path.parent.name, read_first_spec([run])
            name = format_algorithm([spec.algorithm]) if spec else label
            times, scores = zip(*run.report.curve, strict=True)
            curves.append(Curve(label, times, scores, name="" if name == label else name))
    return tuple(curves)


def plot_thumbnail(title: str, runs: list[Run], data: PageData | None, labels: Iterable[str]) -> Chart | None:
    """Plot the recorded or partial curves of an experiment, or return None if there are none yet."""
    curves = (data.curves if data is not None else ()) or build_live_curves(runs)
    if not curves:
        return None
    style = assign_line_styles(
        [*labels, *(curve.label for curve in curves)],
        data.controls if data and data.specs else [CONTROL],
        data.references if data else (),
    )
    lines = [(replace(style[curve.label], name=curve.name or curve.label), curve) for curve in curves]
    if data is not None and (summary := data.summary) is not None:
        metric, targets, end = summary.metric, [summary.target], max(curve.times[-1] for curve in curves)
        start = find_log_start(summary, end)
    else:
        report = next(run.report for run in runs if run.report is not None)
        metric, start = METRICS[report.metric], 0.0
        end = estimate_last_end([run.report for run in runs if run.report is not None])
        targets = [spec.horizon.target] if (spec := read_first_spec(runs)) is not None else []
        metric = metric.as_reported() if spec and spec.algorithm.programs else metric
    title = ", ".join(filter(None, [capitalise(metric.label), title]))
    notes = list_curve_notes([data.summary] if data and data.summary else [])
    return plot_curves(title, lines, metric, targets, end, log_start=start, notes=notes)
