"""Web application that renders a page for each results directory and serves its files."""

import base64
import hashlib
import math
import re
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from importlib.resources import files
from pathlib import Path
from typing import Any
from urllib.parse import quote

from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined
from markupsafe import Markup
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, RedirectResponse, Response
from starlette.routing import Route

from testbed.analysis.algorithm_names import PUBLISHED_NAMES
from testbed.analysis.report import settings, tables
from testbed.analysis.report.build import read_shared_asset
from testbed.analysis.report.curves import AXES
from testbed.analysis.report.job_cost import build_job_table
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.tables import Table
from testbed.analysis.text.axis_labels import format_axis
from testbed.analysis.text.final_scores.sites import build_site_table
from testbed.record.annotations.selection import describe_omitted
from testbed.record.caveat import find_partial
from testbed.record.masked_files import mask_file
from testbed.record.run_dir import RunDir
from testbed.record.symlinks import is_inside
from testbed.runner.reporting.generated_files import read_partial_note
from testbed.tools.dashboard.chart import merge_legends, plot_sweep_panels
from testbed.tools.dashboard.compare import (
    Experiment,
    build_charts,
    build_table,
    diff_settings,
    list_plots,
    list_version_warnings,
)
from testbed.tools.dashboard.host_check import HostCheck
from testbed.tools.dashboard.overview import (
    ResultIndex,
    arrange_configurations,
    build_sweep,
    describe_unfinished_sweep,
    format_directory_headline,
    list_problems,
    list_stages,
)
from testbed.tools.dashboard.run_table import build_run_table
from testbed.tools.dashboard.runs import Stage, is_addressable
from testbed.tools.dashboard.summary import Detail, PageData

LOOPBACK = ("localhost", "*.localhost", "127.0.0.1", "[::1]", "::1")
"""Host names of the loopback interface. Any other name in a local request indicates DNS rebinding."""
TEXT_SUFFIXES = ("", ".yaml", ".yml", ".json", ".csv", ".md", ".py", ".tex", ".txt", ".log")
"""File extensions served as plain text."""


def create_app(root: Path, hosts: Sequence[str]) -> Starlette:
    """Create an application that serves the results under `root` to requests addressed to `hosts`."""
    index = ResultIndex(root)
    pages = _Pages(index)

    @asynccontextmanager
    async def lifespan(_: Starlette) -> AsyncIterator[None]:
        yield
        index.close()

    no_icon = Route("/favicon.ico", lambda request: Response(status_code=204))  # requested by browsers for reports
    routes = [no_icon, Route("/compare", pages.compare), Route("/{path:path}", pages.serve_path)]
    guard = Middleware(HostCheck, hosts=hosts)
    handlers = {HTTPException: pages.serve_error}
    return Starlette(routes=routes, middleware=[guard], exception_handlers=handlers, lifespan=lifespan)


class _Pages:
    def __init__(self, index: ResultIndex) -> None:
        self._index = index
        self._sweeps: dict[Path, dict[str, PageData]] = {}
        directory = files(__package__) / "pages"
        assets = {
            kind: read_shared_asset(kind) + (directory / f"page.{kind}").read_text("utf-8") for kind in ("css", "js")
        }
        loader = ChoiceLoader([PackageLoader(str(__package__), "pages"), PackageLoader("testbed.analysis.report", "")])
        self._templates = Environment(
            loader=loader, autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
        )
        self._templates.globals |= {kind: Markup(text) for kind, text in assets.items()}
        self._policy = (
            f"default-src 'none'; img-src 'self' data:; connect-src 'self'; style-src {_hash_asset(assets['css'])}; "
            f"script-src {_hash_asset(assets['js'])}; form-action 'self'; base-uri 'none'; frame-ancestors 'self'"
        )

    def serve_path(self, request: Request) -> Response:
        """Serve a file, or the page of a run, an algorithm, an experiment, a sweep or any other directory."""
        if not request.path_params["path"] and not self._index.root.exists():
            return self._render_overview(request, self._index.root)
        path = self._resolve(request.path_params["path"])
        if path.is_file():
            return _serve_file(path)
        if not path.is_dir():
            raise HTTPException(404)
        if request.url.path[-1] != "/":  # links on the page are relative to the directory
            return RedirectResponse(f"./{quote(request.url.path.rpartition('/')[2])}/")
        if re.fullmatch(r"seed=-?\d+", path.name):
            return self._render_run(request, path)
        experiments = self._index.find_experiments(path)
        if path in experiments and (experiments[path].runs or len(experiments) == 1):
            return self._render_experiments(request, [path], path)
        if path != self._index.root and any(path.glob("seed=*/")):
            return self._render_experiments(request, [path.parent], path)
        return self._render_overview(request, path)

    def _render_overview(self, request: Request, directory: Path) -> Response:
        cards = self._index.build_cards(directory)
        params = request.query_params
        network, algorithm, query = (params.get(name, "") for name in ("network", "algorithm", "name"))
        visible = [card for card in cards if card.matches(network, algorithm, query)]
        selected, experiments = params.getlist("experiment"), [item for card in cards for item in card.experiments]
        num_loading = sum(not card.loaded for card in cards)
        is_sweep = bool(cards) and all("=" in card.name for card in cards)
        progress = self._index.describe_progress(directory) if is_sweep else ()
        sweep, summarised = self._summarise_sweep(directory, experiments, bool(progress), bool(num_loading))
        shows_runs = bool(sweep) or params.get("view") == "runs"
        if sweep:
            by_summary = {id(summary): rank for rank, (_, summary) in enumerate(sweep.configs)}
            ranks = {entry.path: by_summary.get(id(entry.data.summary), math.inf) for entry in summarised}
            visible.sort(key=lambda card: ranks[card.experiments[0].path])
        listed = [item for card in visible for item in card.experiments] if shows_runs else []
        return self._render(
            request, "overview.html.j2",
            title="Results" if directory == self._index.root else directory.name,
            cards=visible,
            sweep=sweep and _describe_sweep(directory, sweep, summarised, bool(progress)),
            progress=progress,
            view=params.get("view", ""),
            runs=build_run_table(listed, _get_root_url(request), algorithm),
            stages=self._list_stages(directory),
            total=len(cards),
            networks={name: name for card in cards for name in card.networks},
            algorithms={label: PUBLISHED_NAMES.get(label, label) for card in cards for label in card.algorithms},
            filters={"network": network, "algorithm": algorithm, "name": query},
            selected=selected,
            hidden_selected=sorted(set(selected) - {card.path for card in visible}),
            files=_list_directory(directory, self._index.root, {card.path.rpartition("/")[2] for card in cards}),
            num_loading=num_loading,
            live=not cards or bool(progress) or any(card.status_lines or not card.loaded for card in cards),
        )  # fmt: skip

    def _summarise_sweep(
        self, directory: Path, experiments: Sequence[Experiment], is_active: bool, is_loading: bool
    ) -> tuple[SweepSummary | None, Sequence[Experiment]]:
        """Return the summary of a sweep and its configurations. One that runs or loads keeps its previous results."""
        previous = self._sweeps.get(directory, {})
        summarised = [_keep_results(entry, previous.get(entry.path)) for entry in experiments]
        if is_loading and not (is_active or previous):
            return None, ()
        sweep = build_sweep(directory, summarised)
        self._sweeps[directory] = {entry.path: entry.data for entry in summarised if sweep and entry.data.summary}
        return sweep, summarised

    def compare(self, request: Request) -> Response:
        """Serve the comparison of the selected experiments."""
        paths = [self._resolve(path) for path in dict.fromkeys(request.query_params.getlist("experiment"))]
        return self._render_experiments(request, paths)

    def _render_experiments(self, request: Request, paths: Sequence[Path], directory: Path | None = None) -> Response:
        """Render the page of one experiment or a comparison. `directory` is the experiment's or an algorithm's."""
        params = request.query_params
        plot = params.get("plot", "time")
        detail = Detail.BRIEF if plot == "time" else Detail.AXES
        if directory is not None:
            detail = Detail.FULL
        experiments = [entry for path in paths for entry in self._index.read(path, detail)]
        # The page of a directory omits any experiments that are nested in it.
        experiments = experiments[:1] if directory else list(arrange_configurations(self._index.root, experiments))
        if directory and experiments:  # a configuration changes for as long as its sweep runs
            experiments = [replace(experiments[0], status_lines=self._index.describe_progress(paths[0]))]
        running = [path for path in paths if self._index.describe_progress(path)]
        is_active = [any(map((self._index.root / entry.path).is_relative_to, running)) for entry in experiments]
        algorithm = directory.name if directory and directory not in paths else params.get("algorithm", "")
        plots = list_plots(experiments) if directory else {key: AXES[key][0] for key in AXES if key != "energy"}
        plot = plot if plot in plots else "time"
        charts = build_charts(experiments, algorithm, plot)
        summary = experiments[0].data.summary if len(experiments) == 1 else None
        names = {label: entry.names.get(label, label) for entry in experiments for label in entry.algorithms}
        return self._render(
            request, "experiments.html.j2",
            title=experiments[0].name if len(experiments) == 1 else f"Comparing {len(experiments)} experiments",
            experiments=experiments,
            problems=[list_problems([entry], None, flag) for entry, flag in zip(experiments, is_active, strict=True)],
            notes=[] if directory else list(filter(None, map(describe_unfinished_sweep, paths))),
            stages=self._list_stages(directory) if directory else {},
            charts=charts,
            legend_styles=list(merge_legends(charts).values()),
            query=[("experiment", entry.path) for entry in experiments if not directory],
            choices={"plot": plots, "algorithm": {"": "all algorithms", **names} if experiments[1:] else {}},
            chosen={"plot": plot, "algorithm": algorithm},
            names=names,
            site_tables=[build_site_table([entry.data.sites] if entry.data.sites else []) for entry in experiments],
            job_table=summary and build_job_table([({}, summary)]),
            table=build_table(experiments),
            settings=diff_settings(experiments) if len(experiments) > 1 else [],
            version_warnings=list_version_warnings(experiments),
            runs=build_run_table(experiments, _get_root_url(request), algorithm),
            files=_list_directory(directory, self._index.root) if directory else [],
            live=bool(running) or any(entry.status_lines for entry in experiments),
        )  # fmt: skip

    def _render_run(self, request: Request, path: Path) -> Response:
        if (experiment := self._index.read_run(path)) is None:
            raise HTTPException(404)
        (run,), data = experiment.runs, experiment.data
        failure: str | None = run.refusal
        if not failure and run.outcome == "failed":
            failure = RunDir(path).failure
        plots = ["time", *(key for key in data.plots if key not in AXES), *(data.plots.keys() & {"sent"})]
        return self._render(
            request, "run.html.j2",
            title=f"{experiment.names[run.label]} seed {run.seed}",
            experiment=experiment,
            run=run,
            failure=failure,
            charts=[chart for plot in plots for chart in build_charts([experiment], plot=plot)],
            table=data.summary and tables.build_result_table(data.summary),
            settings=data.settings or (settings.describe_run(experiment.spec) if experiment.spec else {}),
            files=_list_directory(path, self._index.root),
            live=run.active,
        )  # fmt: skip

    def _list_stages(self, directory: Path) -> dict[str, Stage]:
        return list_stages(directory) if directory != self._index.root else {}

    def serve_error(self, request: Request, error: Exception) -> Response:
        """Serve the error page."""
        status = error.status_code if isinstance(error, HTTPException) else 500
        return self._render(request, "error.html.j2", status, title="Page not found", live=False)

    def _resolve(self, path: str) -> Path:
        """Resolve a request path under the served root.

        Raises:
            HTTPException: With status 404 if the path is missing, hidden or outside the root.
        """
        root = self._index.root
        try:
            resolved = (root / path.strip("/")).resolve(strict=True)
        except OSError, ValueError:
            raise HTTPException(404) from None
        if not resolved.is_relative_to(root) or any(part.startswith(".") for part in resolved.relative_to(root).parts):
            raise HTTPException(404)
        return resolved

    def _render(self, request: Request, template: str, status: int = 200, **context: Any) -> Response:
        parts = request.path_params.get("path", "").strip("/").split("/")[:-1] if status == 200 else []
        parents = [("../" * (len(parts) - index), name) for index, name in enumerate(parts)]
        context |= {"root": _get_root_url(request), "parents": parents, "is_home": request.url.path == "/"}
        text = self._templates.get_template(template).render(context)
        headers = {"Content-Security-Policy": self._policy, "Cache-Control": "no-store"}
        return HTMLResponse(text, status, headers)


def _get_root_url(request: Request) -> str:
    """Return the URL of the served root, relative to the requested page."""
    return "../" * (request.url.path.count("/") - 1) or "./"


def _keep_results(experiment: Experiment, previous: PageData | None) -> Experiment:
    """Give an experiment that is not loaded its previous results, unless their runs have been replaced."""
    if experiment.data.headline or previous is None or not all(RunDir(Path(run)).done for run in previous.outcomes):
        return experiment
    return replace(experiment, data=previous)


def _describe_sweep(
    directory: Path, sweep: SweepSummary, experiments: Sequence[Experiment], is_active: bool
) -> dict[str, Any]:
    """Return the template variables for the results of a sweep."""
    charts = plot_sweep_panels(sweep)
    is_figure_current = not is_active and (read_partial_note(directory) or not find_partial(sweep.caveats))
    by_summary = {id(entry.data.summary): entry for entry in experiments}
    configs = [(values, by_summary[id(summary)]) for values, summary in sweep.configs]
    sites = [entry.data.sites._replace(axis_values=values) for values, entry in configs if entry.data.sites]
    link_rows = partial(_link_configurations, sweep, [f"./{quote(Path(entry.path).name)}/" for _, entry in configs])
    return {
        "headline": format_directory_headline(directory, sweep),
        "problems": list_problems(experiments, sweep, is_active),
        "omitted": describe_omitted(directory, [run.path for entry in experiments for run in entry.runs]),
        "report": (directory / "report.html").is_file(),
        "partial_note": read_partial_note(directory),
        "figure": (directory / "sweep.png").is_file() and is_figure_current,
        "charts": charts,
        "legend": list(merge_legends(charts).values()),
        "job_table": build_job_table(sweep.configs),
        "site_table": build_site_table(sites),
        "table": link_rows(tables.build_sweep_overview(sweep)),
        "final_table": link_rows(tables.build_sweep_scores(sweep)),
        "details": link_rows(tables.build_sweep_table(sweep)),
    }


def _link_configurations(sweep: SweepSummary, urls: Sequence[str], table: Table | None) -> Table | None:
    """Link each row that starts with the values of a configuration to the page of that configuration."""
    if table is None:
        return None
    ticks = {}
    for axis, values in sweep.axes.items():
        ticks[axis] = dict(zip(values, format_axis(axis, values, sweep.axis_links.get(axis, ""))[1], strict=True))
    keys = [tuple(ticks[axis][values[axis]] for axis in ticks) for values, _ in sweep.configs]
    links = dict(zip(keys, urls, strict=True))
    rows = []
    for row in table.rows:
        cells = row[: len(ticks)]
        link = links.get(tuple(cell.text for cell in cells), "")
        rows.append([*(cell._replace(link=link) for cell in cells), *row[len(ticks) :]])
    return replace(table, rows=rows)


def _hash_asset(text: str) -> str:
    """Return the Content-Security-Policy hash of an inline style or script."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"


def _serve_file(path: Path) -> Response:
    headers = {"X-Content-Type-Options": "nosniff"}
    if path.suffix not in (*TEXT_SUFFIXES, ".html"):
        return FileResponse(path, headers=headers)
    media_type = "text/html" if path.suffix == ".html" else "text/plain"
    masked = mask_file(path)
    if masked is None:
        return FileResponse(path, media_type=media_type, headers=headers)
    return Response(masked, media_type=media_type, headers=headers)


def _list_directory(
    directory: Path, root: Path, exclude: Sequence[str] | set[str] = ()
) -> list[tuple[str, int | None]]:
    """Return the name and size of each visible entry. Directories have no size."""
    entries: list[tuple[str, int | None]] = []
    for path in sorted(directory.glob("*")):
        if path.is_symlink() and not is_inside(path, root):
            continue
        if not path.name.startswith(".") and path.name not in exclude and is_addressable(Path(path.name)):
            try:
                entries.append((f"{path.name}/", None) if path.is_dir() else (path.name, path.stat().st_size))
            except OSError:  # removed concurrently
                continue
    return entries
