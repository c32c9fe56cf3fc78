"""Every curve and label of the report and the dashboard can be read, in both colour schemes and at any width."""

from pathlib import Path

import pytest

from testbed.analysis.figures.drawing.styles import BUILTIN_COLOURS, CUSTOM_COLOURS
from testbed.analysis.report.build import write_report, write_sweep_report
from testbed.record import load_results
from testbed.runner.reporting.stored_runs import compare_directory
from tests.browser.pages import PHONE, MonitoredPage
from tests.support.result_factory import FakeRun
from tests.support.site_data import run_sites, write_sites
from tests.support.web_server import read_loaded, serve_results

LIST_PROBLEMS = Path(__file__).with_name("legibility.js").read_text()
BACKGROUNDS = {"light": "rgb(255, 255, 255)", "dark": "rgb(24, 24, 24)"}
PAGES = [
    "", "x/", "x/report.html", "x/centralised/seed=1/", "sweep/", "sweep/report.html", "colours/",
    "compare?experiment=x&experiment=sweep",
]  # fmt: skip


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    """A server of an experiment with sites and a target, a sweep, and an experiment with a curve in every colour."""
    directory = tmp_path_factory.mktemp("pages")
    results = directory / "results"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(directory / "cache"))
        write_sites(directory)
        algorithms = ["fedavg", "ssgd", "adpsgd", "local", "centralised"]
        run_sites(directory, algorithms=algorithms, seeds="1..2", horizon={"epochs": 6, "target": "62%"})
        write_report(load_results(results, "x"), results / "x/report.html")
        for workers, time in ((2, 200.0), (4, 100.0)):
            for label in ("ssgd", "asgd"):
                FakeRun(label, 1, [(5.0, 0.4), (time, 0.9)], experiment=f"workers={workers}").write(results / "sweep")
        sweep = compare_directory(results / "sweep")
        write_sweep_report(sweep.sweep, [item for _, item in sweep.comparisons], results / "sweep/report.html")
        for index, label in enumerate([*BUILTIN_COLOURS, *(f"own{n}" for n in range(len(CUSTOM_COLOURS)))]):
            FakeRun(label, 1, [(5.0, 0.4), (10.0 + index, 0.9)], experiment="colours").write(results)
        with serve_results(results) as address:
            read_loaded(address)
            yield address


@pytest.mark.parametrize(
    ("scheme", "width"),
    [("dark", PHONE), ("light", 800), pytest.param("dark", 1024, marks=pytest.mark.exhaustive)],
)
@pytest.mark.parametrize("path", PAGES)
def test_everything_can_be_read(launch, address, path, scheme, width):
    tab = MonitoredPage(launch(scheme), width, color_scheme=scheme)
    page = tab.page
    page.goto(address + path)
    page.wait_for_selector("figure svg", state="attached" if path == "sweep/" else "visible")
    page.evaluate("""async () => {
        for (const details of document.querySelectorAll("details:not(:has(pre))")) details.open = true;
        await new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)));
    }""")
    assert page.evaluate("getComputedStyle(document.body).backgroundColor") == BACKGROUNDS[scheme]
    found = page.evaluate(LIST_PROBLEMS)
    assert found["curves"] > 0
    assert (found["problems"], tab.errors) == ([], [])
    assert tab.get_spare_width() >= 0
    page.close()
