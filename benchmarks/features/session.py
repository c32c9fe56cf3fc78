"""The parts of `features.py` that take less than a process's start-up. Each prints a line of JSON per measurement.

python session.py results FOLDER     each table and plot of loaded results, as if it were the first to be used
python session.py pages FOLDER       each page of the dashboard, for the first time and again
"""

import io
import json
import os
import resource
import sys
import time
from collections.abc import Callable
from functools import cached_property, partial
from pathlib import Path

from plain import draw_chart, read

import testbed as tb

OWN_CASES = ("state_dict", "what_if", "with_target")
"""Members that need arguments or other runs."""


def list_members() -> list[str]:
    """Return the public tables, texts and plots of `Results`."""
    return [name for name in dir(tb.Results) if not name.startswith("_") and name not in OWN_CASES]


def measure(function: Callable[[], object]) -> tuple[float, float]:
    """Call a function. Return its CPU seconds, and the peak bytes of this process so far."""
    start = time.process_time()
    function()
    return time.process_time() - start, 1024.0 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def measure_in_fork(name: str, function: Callable[[], object], reference: Callable[[], object]) -> None:
    """Print the measurements of a function and its reference, without filling this process's caches."""
    if not os.fork():
        plain = measure(reference)
        print(json.dumps([name, measure(function), plain]), flush=True)
        os._exit(0)
    if os.wait()[1]:
        sys.exit(f"{name} failed")


def use_member(results: tb.Results, name: str) -> None:
    """Compute a member, and render it if it is a figure."""
    value = getattr(results, name)
    if not isinstance(getattr(tb.Results, name), (property, cached_property)):
        value = value()
    if hasattr(value, "savefig"):
        value.savefig(io.BytesIO(), format="png", dpi=200)


def measure_results(folder: str) -> None:
    """Measure the members of `Results`, once the answer is known and Matplotlib is imported."""
    results = tb.load(folder)
    str(results)
    chart = partial(draw_chart, ("png",))
    chart()
    for name in list_members():
        is_plot = name.startswith(("plot", "figure"))
        measure_in_fork(name, partial(use_member, results, name), chart if is_plot else partial(read, folder))
    measure_in_fork("with_target", lambda: results.with_target("70%").answer, partial(read, folder))


def measure_pages(folder: str) -> None:
    """Measure the dashboard's application in this process."""
    import asyncio

    from testbed.tools.dashboard.server import create_app

    app = create_app(Path(folder).parent.resolve(), ["localhost"])
    name = Path(folder).name
    run = next(Path(folder).rglob("seed=1")).relative_to(Path(folder).parent)

    async def get(path: str, query: str) -> None:
        async def receive() -> dict[str, object]:
            await asyncio.Event().wait()  # the client stays connected
            return {}

        async def send(message: dict[str, object]) -> None:
            assert message.get("status", 200) == 200, (path, message)

        headers = [(b"host", b"localhost")]
        scope = {"type": "http", "asgi": {"spec_version": "2.4"}, "method": "GET", "scheme": "http", "headers": headers}
        await app(scope | {"path": path, "query_string": query.encode()}, receive, send)

    def load(path: str, query: str) -> None:
        asyncio.run(get(path, query))
        before = 0.0
        while time.process_time() > before + 0.005:  # a thread may still be summarising experiments
            before = time.process_time()
            time.sleep(0.2)

    pages = {
        "overview": (f"/{name}/" if "=" in run.parts[1] else "/", ""),
        "experiment": (f"/{run.parents[1]}/", ""),
        "algorithm": (f"/{run.parent}/", ""),
        "run": (f"/{run}/", ""),
        "comparison": ("/compare", f"experiment={name}&plot=sent"),
        "report": (f"/{name}/report.html", ""),
    }
    plain = measure(partial(read, folder))
    for title, page in pages.items():
        for label in (title, f"{title}, again"):
            print(json.dumps([label, measure(partial(load, *page)), plain]), flush=True)


if __name__ == "__main__":
    {"results": measure_results, "pages": measure_pages}[sys.argv[1]](sys.argv[2])
