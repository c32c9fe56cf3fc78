"""Tests for the pages of `testbed serve` in Chromium, at laptop and phone widths."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from testbed.record.progress import Progress
from testbed.record.progress_file import Reporter
from testbed.record.run_dir import RunDir
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results
from tests.support.web_server import serve_results

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
pytestmark = pytest.mark.skipif(CHROMIUM is None, reason="no chromium on the path")
HTML_LABEL = "<b onclick=alert(1)>"
"""Algorithm label that must be escaped."""
LAPTOP, PHONE = 1366, 390
TIMEOUT_MS = 60_000
"""Generous enough for a loaded machine."""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, chromium_sandbox=os.geteuid() != 0)
        yield browser
        browser.close()


@pytest.fixture(scope="module")
def results(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("results")
    write_demo_results(directory)
    (directory / "demo" / "report.html").write_text("<title>the report</title>")
    FakeRun(HTML_LABEL, 1, [(10.0, 0.4), (50.0, 0.81)], experiment="other").write(directory)
    return directory


@pytest.fixture(scope="module")
def address(results: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        with serve_results(results) as address:
            yield address


class MonitoredPage:
    """A page that records console messages and errors."""

    def __init__(self, browser: Browser, width: int, **settings: object) -> None:
        self.page: Page = browser.new_page(viewport={"width": width, "height": 800}, **settings)  # type: ignore[arg-type]
        self.page.set_default_timeout(TIMEOUT_MS)
        self.errors: list[str] = []
        self.page.on("console", lambda message: self.errors.append(message.text))
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))

    def get_spare_width(self) -> int:
        """Return the window width minus the page width in pixels; negative if the page scrolls horizontally."""
        spare: int = self.page.evaluate("innerWidth - document.documentElement.scrollWidth")
        return spare


@pytest.mark.parametrize("width", [LAPTOP, PHONE])
def test_navigates_from_overview_to_comparison(browser: Browser, address: str, width: int) -> None:
    tab = MonitoredPage(browser, width)
    page = tab.page
    page.goto(address)
    demo = page.locator("article", has_text="demo")
    expect(demo).to_contain_text("fedavg reaches 80% first: 22.0 s", timeout=TIMEOUT_MS)
    expect(demo.locator("a.plots path.curve")).to_have_count(2)
    assert tab.get_spare_width() >= 0
    for name in ("demo", "other"):
        page.get_by_label(f"Compare {name}").check()
    page.get_by_role("button", name="Compare").click()
    expect(page.locator("figure path.curve")).to_have_count(3)
    names = ["FedAvg, demo", "SSGD, demo", f"{HTML_LABEL}, other"]
    assert sorted(page.locator(".legend li").all_inner_texts()) == sorted(names)
    assert page.locator("b[onclick]").count() == 0
    assert tab.get_spare_width() >= 0
    page.get_by_role("link", name="demo").click()
    page.get_by_role("link", name="Full report").click()
    assert page.title() == "the report"
    assert tab.errors == []


def test_curve_crosses_target_at_expected_time(browser: Browser, address: str) -> None:
    """The FedAvg curve reaches the target at 24 of 120 s, when its slowest seed does."""
    page = MonitoredPage(browser, LAPTOP).page
    page.goto(f"{address}demo/")
    fraction = page.evaluate("""() => {
        const plot = document.querySelector("figure svg.plot").getBoundingClientRect();
        const target = document.querySelector("figure line.target").getBoundingClientRect().top;
        const curve = [...document.querySelectorAll("figure path.curve")]
            .find((path) => path.textContent === "FedAvg");
        const points = Array.from({length: 2001}, (_, n) => curve.getPointAtLength(n * curve.getTotalLength() / 2000))
            .map((point) => point.matrixTransform(curve.getScreenCTM()));
        return (points.find((point) => point.y <= target + 0.5).x - plot.left) / plot.width;
    }""")
    assert fraction == pytest.approx(24 / 120, abs=0.005)


def test_refresh_updates_runs_and_keeps_selection(browser: Browser, tmp_path: Path) -> None:
    FakeRun("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)]).write(tmp_path)
    with serve_results(tmp_path) as address:
        tab = MonitoredPage(browser, LAPTOP)
        tab.page.goto(address)
        _check_live_updates(tab.page, tmp_path)
        tab.page.close()
    assert tab.errors == []


def _check_live_updates(page: Page, results: Path) -> None:
    page.get_by_label("Compare demo").check()
    spec = make_run_spec("ssgd", 1, "active")
    directory = RunDir.for_run(results, spec)
    directory.begin(spec, {})
    reporter = Reporter([(spec, directory)], clock=iter(range(0, 1000, 10)).__next__)
    card = page.locator("article", has_text="active")
    for time, accuracy in ((12.0, "50.0%"), (24.0, "75.0%")):
        score = float(accuracy.removesuffix("%")) / 100
        reporter.update(Progress("ssgd", 1, "training", time=time, score=score, scored=time))
        expect(card).to_contain_text(f"accuracy {accuracy}", timeout=TIMEOUT_MS)
    expect(card).to_contain_text("0 of 1 runs ended")
    assert page.get_by_label("Compare demo").is_checked()


def test_filters_work_without_javascript_in_dark_mode(browser: Browser, address: str) -> None:
    page = MonitoredPage(browser, PHONE, java_script_enabled=False, color_scheme="dark").page
    page.goto(address)
    expect(page.locator("#count")).to_have_text("2 experiments", timeout=TIMEOUT_MS)
    page.get_by_label("Algorithm").select_option("fedavg")
    page.get_by_role("button", name="Filter").click()
    expect(page.locator("article")).to_have_count(1)
    expect(page.locator("article")).to_contain_text("demo")
    assert page.locator("body").evaluate("body => getComputedStyle(body).backgroundColor") == "rgb(24, 24, 24)"
