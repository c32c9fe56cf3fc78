"""The web application: a page for every folder below the served one, and the files as they are."""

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

from testbed.web.chart import legend_of
from testbed.web.compare import charts, describe_intervals, headings, other_code, settings, table
from testbed.web.host_check import HostCheck
from testbed.web.overview import Library
from testbed.web.runs import has_address

LOOPBACK = ("localhost", "*.localhost", "127.0.0.1", "[::1]", "::1")
"""The names under which a browser on this machine reaches it. Any other in a request is a foreign site's, which has had
its own name point here to read the pages."""
READABLE = ("", ".yaml", ".yml", ".json", ".csv", ".md", ".py", ".tex", ".txt", ".log")
"""Endings of files that a browser shows as text."""


def application(root: Path, hosts: Sequence[str]) -> Starlette:
    """The pages of all results below `root`, for requests to these `hosts`."""
    library = Library(root)
    pages = _Pages(library)

    @asynccontextmanager
    async def until_the_end(_: Starlette) -> AsyncIterator[None]:
        yield
        library.close()

    no_icon = Route("/favicon.ico", lambda request: Response(status_code=204))  # browsers ask for one beside reports
    routes = [no_icon, Route("/compare", pages.compare), Route("/{path:path}", pages.folder_or_file)]
    guard = Middleware(HostCheck, hosts=hosts)
    faults = {HTTPException: pages.fault}
    return Starlette(routes=routes, middleware=[guard], exception_handlers=faults, lifespan=until_the_end)


class _Pages:
    def __init__(self, library: Library) -> None:
        self._library = library
        folder = files(__package__) / "pages"
        assets = {kind: (folder / f"page.{kind}").read_text("utf-8") for kind in ("css", "js")}
        loader = PackageLoader(str(__package__), "pages")
        self._templates = Environment(
            loader=loader, autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
        )
        self._templates.globals |= {kind: Markup(text) for kind, text in assets.items()}
        self._policy = (
            f"default-src 'none'; img-src 'self' data:; connect-src 'self'; style-src {_digest(assets['css'])}; "
            f"script-src {_digest(assets['js'])}; form-action 'self'; base-uri 'none'; frame-ancestors 'self'"
        )

    def folder_or_file(self, request: Request) -> Response:
        """A folder's experiments, one experiment, or a file."""
        path = self._inside(request.path_params["path"])
        if path.is_file():
            kind = "text/plain" if path.suffix in READABLE else None
            return FileResponse(path, media_type=kind, headers={"X-Content-Type-Options": "nosniff"})
        if not path.is_dir():
            raise HTTPException(404)
        if request.url.path[-1] != "/":  # links on the page are relative to the folder
            return RedirectResponse(f"./{quote(request.url.path.rpartition('/')[2])}/")
        found = self._library.experiments(path)
        if path in found and found[path].runs:
            return self._experiments(request, [path])
        return self._overview(request, path)

    def _overview(self, request: Request, folder: Path) -> Response:
        cards = self._library.cards(folder)
        asked = request.query_params
        network, algorithm, words = (asked.get(name, "") for name in ("network", "algorithm", "name"))
        shown = [card for card in cards if card.matches(network, algorithm, words)]
        chosen = asked.getlist("experiment")
        return self._page(
            request, "overview.html.j2",
            title="Results" if folder == self._library.root else folder.name,
            cards=shown,
            total=len(cards),
            networks=sorted({name for card in cards for name in card.networks}),
            algorithms=sorted({name for card in cards for name in card.algorithms}),
            asked={"network": network, "algorithm": algorithm, "name": words},
            chosen=chosen,
            elsewhere=sorted(set(chosen) - {card.path for card in shown}),
            files=_listing(folder, {card.path.rpartition("/")[2] for card in cards}),
            unread=sum(not card.is_read for card in cards),
            moving=not cards or any(card.under_way or not card.is_read for card in cards),
        )  # fmt: skip

    def compare(self, request: Request) -> Response:
        """Experiments side by side."""
        paths = [self._inside(path) for path in dict.fromkeys(request.query_params.getlist("experiment"))]
        return self._experiments(request, paths)

    def _experiments(self, request: Request, paths: Sequence[Path]) -> Response:
        experiments = [one for path in paths for one in self._library.read(path)]
        only = request.query_params.get("algorithm", "")
        drawn = charts(experiments, only)
        return self._page(
            request, "experiments.html.j2",
            title=experiments[0].name if len(experiments) == 1 else f"{len(experiments)} experiments side by side",
            experiments=experiments,
            charts=drawn,
            legend_strokes=list(legend_of(drawn).values()),
            algorithms=list(dict.fromkeys(label for one in experiments for label in one.algorithms)),
            only=only,
            headings=[headings(one) for one in experiments],
            table=table(experiments),
            intervals=describe_intervals(experiments),
            settings=settings(experiments) if len(experiments) > 1 else [],
            other_code=other_code(experiments),
            files=_listing(paths[0]) if len(paths) == 1 else [],
            moving=any(one.under_way for one in experiments),
        )  # fmt: skip

    def fault(self, request: Request, fault: Exception) -> Response:
        """A page for what is not there."""
        status = fault.status_code if isinstance(fault, HTTPException) else 500
        return self._page(request, "fault.html.j2", status, title="There is no such page", moving=False)

    def _inside(self, path: str) -> Path:
        """The path below the served folder; as if it did not exist where it is hidden, or leads out of it."""
        root = self._library.root
        try:
            found = (root / path.strip("/")).resolve(strict=True)
        except (OSError, ValueError, RuntimeError):  # RuntimeError: links that lead to each other
            raise HTTPException(404) from None
        if not found.is_relative_to(root) or any(part.startswith(".") for part in found.relative_to(root).parts):
            raise HTTPException(404)
        return found

    def _page(self, request: Request, template: str, status: int = 200, **content: Any) -> Response:
        up = "../" * (request.url.path.count("/") - 1)
        text = self._templates.get_template(template).render(up=up or "./", **content)
        headers = {"Content-Security-Policy": self._policy, "Cache-Control": "no-store"}
        return HTMLResponse(text, status, headers)


def _digest(text: str) -> str:
    """An inline style or script as a policy names it."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"


def _listing(folder: Path, but: Sequence[str] | set[str] = ()) -> list[tuple[str, int | None]]:
    """Name and size of each file, and the folders, without hidden ones."""
    found: list[tuple[str, int | None]] = []
    for path in sorted(folder.iterdir()):
        if not path.name.startswith(".") and path.name not in but and has_address(Path(path.name)):
            try:
                found.append((f"{path.name}/", None) if path.is_dir() else (path.name, path.stat().st_size))
            except OSError:  # vanished meanwhile
                continue
    return found
