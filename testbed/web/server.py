"""Web application that renders a page for each results directory and serves its files."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from importlib.resources import files
from pathlib import Path
from typing import Any
from urllib.parse import quote

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, RedirectResponse, Response
from starlette.routing import Route

from testbed.web.chart import merge_legends
from testbed.web.compare import (
    build_charts,
    build_table,
    describe_intervals,
    diff_settings,
    format_headings,
    list_version_warnings,
)
from testbed.web.host_check import HostCheck
from testbed.web.overview import ResultIndex
from testbed.web.runs import is_addressable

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
        directory = files(__package__) / "pages"
        assets = {kind: (directory / f"page.{kind}").read_text("utf-8") for kind in ("css", "js")}
        loader = PackageLoader(str(__package__), "pages")
        self._templates = Environment(
            loader=loader, autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
        )
        self._templates.globals |= {kind: Markup(text) for kind, text in assets.items()}
        self._policy = (
            f"default-src 'none'; img-src 'self' data:; connect-src 'self'; style-src {_hash_asset(assets['css'])}; "
            f"script-src {_hash_asset(assets['js'])}; form-action 'self'; base-uri 'none'; frame-ancestors 'self'"
        )

    def serve_path(self, request: Request) -> Response:
        """Serve an overview page, an experiment page or a file, depending on the path."""
        path = self._resolve(request.path_params["path"])
        if path.is_file():
            media_type = "text/plain" if path.suffix in TEXT_SUFFIXES else None
            return FileResponse(path, media_type=media_type, headers={"X-Content-Type-Options": "nosniff"})
        if not path.is_dir():
            raise HTTPException(404)
        if request.url.path[-1] != "/":  # links on the page are relative to the directory
            return RedirectResponse(f"./{quote(request.url.path.rpartition('/')[2])}/")
        experiments = self._index.find_experiments(path)
        if path in experiments and experiments[path].runs:
            return self._render_experiments(request, [path])
        return self._render_overview(request, path)

    def _render_overview(self, request: Request, directory: Path) -> Response:
        cards = self._index.build_cards(directory)
        params = request.query_params
        network, algorithm, query = (params.get(name, "") for name in ("network", "algorithm", "name"))
        visible = [card for card in cards if card.matches(network, algorithm, query)]
        selected = params.getlist("experiment")
        return self._render(
            request, "overview.html.j2",
            title="Results" if directory == self._index.root else directory.name,
            cards=visible,
            total=len(cards),
            networks=sorted({name for card in cards for name in card.networks}),
            algorithms=sorted({name for card in cards for name in card.algorithms}),
            filters={"network": network, "algorithm": algorithm, "name": query},
            selected=selected,
            hidden_selected=sorted(set(selected) - {card.path for card in visible}),
            files=_list_directory(directory, {card.path.rpartition("/")[2] for card in cards}),
            num_loading=sum(not card.loaded for card in cards),
            live=not cards or any(card.status_lines or not card.loaded for card in cards),
        )  # fmt: skip

    def compare(self, request: Request) -> Response:
        """Serve the comparison of the selected experiments."""
        paths = [self._resolve(path) for path in dict.fromkeys(request.query_params.getlist("experiment"))]
        return self._render_experiments(request, paths)

    def _render_experiments(self, request: Request, paths: Sequence[Path]) -> Response:
        experiments = [entry for path in paths for entry in self._index.read(path)]
        algorithm = request.query_params.get("algorithm", "")
        plots = build_charts(experiments, algorithm)
        return self._render(
            request, "experiments.html.j2",
            title=experiments[0].name if len(experiments) == 1 else f"Comparing {len(experiments)} experiments",
            experiments=experiments,
            charts=plots,
            legend_styles=list(merge_legends(plots).values()),
            algorithms=list(dict.fromkeys(label for entry in experiments for label in entry.algorithms)),
            selected=algorithm,
            headings=[format_headings(entry) for entry in experiments],
            table=build_table(experiments),
            intervals=describe_intervals(experiments),
            settings=diff_settings(experiments) if len(experiments) > 1 else [],
            version_warnings=list_version_warnings(experiments),
            files=_list_directory(paths[0]) if len(paths) == 1 else [],
            live=any(entry.status_lines for entry in experiments),
        )  # fmt: skip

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
        except (OSError, ValueError, RuntimeError):  # RuntimeError: symlink loop
            raise HTTPException(404) from None
        if not resolved.is_relative_to(root) or any(part.startswith(".") for part in resolved.relative_to(root).parts):
            raise HTTPException(404)
        return resolved

    def _render(self, request: Request, template: str, status: int = 200, **context: Any) -> Response:
        root = "../" * (request.url.path.count("/") - 1)
        text = self._templates.get_template(template).render(root=root or "./", **context)
        headers = {"Content-Security-Policy": self._policy, "Cache-Control": "no-store"}
        return HTMLResponse(text, status, headers)


def _hash_asset(text: str) -> str:
    """Return the Content-Security-Policy hash of an inline style or script."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"


def _list_directory(directory: Path, exclude: Sequence[str] | set[str] = ()) -> list[tuple[str, int | None]]:
    """Return the name and size of each visible entry. Directories have no size."""
    entries: list[tuple[str, int | None]] = []
    for path in sorted(directory.iterdir()):
        if not path.name.startswith(".") and path.name not in exclude and is_addressable(Path(path.name)):
            try:
                entries.append((f"{path.name}/", None) if path.is_dir() else (path.name, path.stat().st_size))
            except OSError:  # removed concurrently
                continue
    return entries
