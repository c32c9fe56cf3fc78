"""The pages of `testbed serve` in Chromium, at a laptop's and a phone's width."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from testbed.record.progress import Progress
from testbed.record.progress_file import Reporter
from testbed.record.run_dir import RunFolder
from tests.support.result_factory import MadeUp, run_spec, three_against_three
from tests.support.web_server import served

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
pytestmark = pytest.mark.skipif(CHROMIUM is None, reason="no chromium on the path")
NAME = "<b onclick=alert(1)>"
"""of an algorithm."""
LAPTOP, PHONE = 1366, 390
PATIENCE = 60_000
"""milliseconds, on a busy machine."""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, chromium_sandbox=os.geteuid() != 0)
        yield browser
        browser.close()


@pytest.fixture(scope="module")
def results(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("results")
    three_against_three(folder)
    (folder / "demo" / "report.html").write_text("<title>the report</title>")
    MadeUp(NAME, 1, [(10.0, 0.4), (50.0, 0.81)], experiment="other").write(folder)
    return folder


@pytest.fixture(scope="module")
def address(results: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        with served(results) as address:
            yield address


class Watched:
    """A page, and what its browser complained about."""

    def __init__(self, browser: Browser, width: int, **settings: object) -> None:
        self.page: Page = browser.new_page(viewport={"width": width, "height": 800}, **settings)  # type: ignore[arg-type]
        self.page.set_default_timeout(PATIENCE)
        self.faults: list[str] = []
        self.page.on("console", lambda message: self.faults.append(message.text))
        self.page.on("pageerror", lambda error: self.faults.append(str(error)))

    def room_to_spare(self) -> int:
        """Pixels by which the page is narrower than the window; negative if it has to be moved sideways."""
        spare: int = self.page.evaluate("innerWidth - document.documentElement.scrollWidth")
        return spare


@pytest.mark.parametrize("width", [LAPTOP, PHONE])
def test_from_all_results_to_two_side_by_side(browser: Browser, address: str, width: int) -> None:
    watched = Watched(browser, width)
    page = watched.page
    page.goto(address)
    demo = page.locator("article", has_text="demo")
    expect(demo).to_contain_text("fedavg reaches 80 % first: 22.0 s", timeout=PATIENCE)
    expect(demo.locator("a.plots path.curve")).to_have_count(2)
    assert watched.room_to_spare() >= 0
    for name in ("demo", "other"):
        page.get_by_label(f"Compare {name}").check()
    page.get_by_role("button", name="Compare").click()
    expect(page.locator("figure path.curve")).to_have_count(3)
    names = ["fedavg, demo", "ssgd, demo", f"{NAME}, other"]
    assert sorted(page.locator(".legend li").all_inner_texts()) == sorted(names)
    assert page.locator("b[onclick]").count() == 0
    assert watched.room_to_spare() >= 0
    page.get_by_role("link", name="demo").click()
    page.get_by_role("link", name="Full report").click()
    assert page.title() == "the report"
    assert watched.faults == []


def test_curves_reach_the_target_where_the_table_says(browser: Browser, address: str) -> None:
    """fedavg's curve first touches the target's line after 24 of 120 s, when its last seed has reached it."""
    page = Watched(browser, LAPTOP).page
    page.goto(f"{address}demo/")
    found = page.evaluate("""() => {
        const plot = document.querySelector("figure svg.plot").getBoundingClientRect();
        const goal = document.querySelector("figure line.goal").getBoundingClientRect().top;
        const curve = [...document.querySelectorAll("figure path.curve")]
            .find((path) => path.textContent === "fedavg");
        const places = Array.from({length: 2001}, (_, n) => curve.getPointAtLength(n * curve.getTotalLength() / 2000))
            .map((point) => point.matrixTransform(curve.getScreenCTM()));
        return (places.find((place) => place.y <= goal + 0.5).x - plot.left) / plot.width;
    }""")
    assert found == pytest.approx(24 / 120, abs=0.005)


def test_a_page_follows_runs_and_keeps_what_was_ticked(browser: Browser, tmp_path: Path) -> None:
    MadeUp("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)]).write(tmp_path)
    with served(tmp_path) as address:
        watched = Watched(browser, LAPTOP)
        watched.page.goto(address)
        _follow(watched.page, tmp_path)
        watched.page.close()
    assert watched.faults == []


def _follow(page: Page, results: Path) -> None:
    page.get_by_label("Compare demo").check()
    spec = run_spec("ssgd", 1, "under-way")
    folder = RunFolder.of(results, spec)
    folder.begin(spec, {})
    reporter = Reporter([(spec, folder)], clock=iter(range(0, 1000, 10)).__next__)
    card = page.locator("article", has_text="under-way")
    for time, accuracy in ((12.0, "50.0 %"), (24.0, "75.0 %")):
        score = float(accuracy.split()[0]) / 100
        reporter.update(Progress("ssgd", 1, "training", time=time, score=score, scored=time))
        expect(card).to_contain_text(f"accuracy {accuracy}", timeout=PATIENCE)
    expect(card).to_contain_text("0 of 1 runs ended")
    assert page.get_by_label("Compare demo").is_checked()


def test_filters_work_without_scripts_and_in_the_dark(browser: Browser, address: str) -> None:
    page = Watched(browser, PHONE, java_script_enabled=False, color_scheme="dark").page
    page.goto(address)
    expect(page.locator("#count")).to_have_text("2 experiments", timeout=PATIENCE)
    page.get_by_label("Algorithm").select_option("fedavg")
    page.get_by_role("button", name="Filter").click()
    expect(page.locator("article")).to_have_count(1)
    expect(page.locator("article")).to_contain_text("demo")
    assert page.locator("body").evaluate("body => getComputedStyle(body).backgroundColor") == "rgb(24, 24, 24)"
