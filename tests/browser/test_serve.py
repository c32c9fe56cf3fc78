"""Tests for the pages of `testbed serve` in Chromium, at laptop and phone widths."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from testbed.record.progress import Progress
from testbed.record.progress_file import Reporter
from testbed.record.run_dir import RunDir
from tests.browser.pages import LAPTOP, PHONE, TIMEOUT_MS, MonitoredPage
from tests.support.edited_project import MINE, Project
from tests.support.orphans import ROOT
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results
from tests.support.timeout import TIMEOUT
from tests.support.web_server import serve_results

HTML_LABEL = "<b onclick=alert(1)>"
"""Algorithm label that must be escaped."""
HOLD = """
        while len(list(Path(__file__).parent.glob("results/x/*/*/*/DONE"))) >= 2:
            time.sleep(0.05)
"""
"""Lines that keep the third run of a sweep from ending."""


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


@pytest.mark.parametrize("width", [LAPTOP, PHONE])
def test_navigates_from_overview_to_comparison(browser: Browser, address: str, width: int) -> None:
    tab = MonitoredPage(browser, width)
    page = tab.page
    page.goto(address)
    demo = page.locator("article", has_text="demo")
    expect(demo).to_contain_text("FedAvg reaches 80% first, in 22 s", timeout=TIMEOUT_MS)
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
    page.get_by_role("link", name="demo").first.click()
    page.get_by_role("link", name="Full report").click()
    assert page.title() == "the report"
    assert tab.errors == []


@pytest.mark.exhaustive
@pytest.mark.parametrize("width", [LAPTOP, PHONE])
def test_sorts_runs_and_opens_one(browser: Browser, address: str, width: int) -> None:
    tab = MonitoredPage(browser, width)
    page = tab.page
    page.goto(f"{address}demo/")
    page.get_by_role("link", name="vs traffic").click()
    expect(page.locator("figure")).to_contain_text("Traffic (MB)")
    table = page.get_by_role("region", name="Runs")
    times = ["20 s", "22 s", "24 s", "50 s", "55 s", "66 s"]
    for expected in (times, times[::-1]):
        table.get_by_role("button", name="Time to 80%").click()
        assert table.locator("td:nth-child(3)").all_inner_texts() == expected
    page.evaluate("refresh()")
    assert table.locator("td:nth-child(3)").all_inner_texts() == times[::-1]
    assert tab.get_spare_width() >= 0
    table.get_by_role("link").first.click()
    expect(page.locator("h1")).to_have_text("SSGD seed 3")
    expect(page.locator("figure").first.locator("path.curve")).to_have_count(1)
    expect(page.get_by_role("row", name="Workload")).to_contain_text("mnist")
    assert tab.get_spare_width() >= 0 and tab.errors == []


def test_curve_crosses_target_at_expected_time(browser: Browser, address: str) -> None:
    """The FedAvg curve reaches the target at 22 of 120 s, when its median seed does."""
    page = MonitoredPage(browser, LAPTOP).page
    page.goto(f"{address}demo/")
    fraction = page.evaluate("""() => {
        const plot = document.querySelector("figure svg.plot").getBoundingClientRect();
        const line = document.querySelector("figure line.target").getBoundingClientRect();
        const target = (line.top + line.bottom) / 2;
        const curve = [...document.querySelectorAll("figure path.curve")]
            .find((path) => path.textContent === "FedAvg");
        const points = Array.from({length: 2001}, (_, n) => curve.getPointAtLength(n * curve.getTotalLength() / 2000))
            .map((point) => point.matrixTransform(curve.getScreenCTM()));
        return (points.find((point) => point.y <= target + 0.5).x - plot.left) / plot.width;
    }""")
    assert fraction == pytest.approx(22 / 120, abs=0.005)


@pytest.mark.exhaustive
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


@pytest.mark.exhaustive
def test_filters_work_without_javascript_in_dark_mode(launch, address: str) -> None:
    page = MonitoredPage(launch("dark"), PHONE, java_script_enabled=False, color_scheme="dark").page
    page.goto(address)
    expect(page.locator("#count")).to_have_text("2 experiments", timeout=TIMEOUT_MS)
    page.get_by_label("Algorithm").select_option("fedavg")
    page.get_by_role("button", name="Filter").click()
    expect(page.locator("article")).to_have_count(1)
    expect(page.locator("article")).to_contain_text("demo")
    assert page.locator("body").evaluate("body => getComputedStyle(body).backgroundColor") == "rgb(24, 24, 24)"


def test_filters_match_the_cards(browser, tmp_path):
    with serve_results(tmp_path) as address:
        page = MonitoredPage(browser, LAPTOP).page
        page.goto(address)
        write_demo_results(tmp_path)
        expect(page.get_by_label("Network").locator("option")).to_have_text(["all", "star"], timeout=TIMEOUT_MS)
        page.get_by_label("Algorithm").select_option("ssgd")
        page.wait_for_url("**algorithm=ssgd*")
        page.evaluate("history.back()")
        page.wait_for_url(address)
        expect(page.get_by_label("Algorithm")).to_have_value("")
        page.close()


@contextmanager
def start_command(directory: Path, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-m", "testbed", *arguments]
    env = os.environ | {"PYTHONPATH": str(ROOT)}
    with subprocess.Popen(
        command, cwd=directory, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509 (a background job ignores it)
    ) as process:  # fmt: skip
        try:
            yield process
        finally:
            process.terminate()


def test_sweep_is_partial_while_it_runs_and_after_ctrl_c(browser: Browser, tmp_path: Path) -> None:
    project = Project(tmp_path, algorithms=[MINE], matrix={"network.links.rtt": ["20 ms", "40 ms", "60 ms", "80 ms"]})
    source = (tmp_path / MINE).read_text().replace("node):\n", f"node):{HOLD}")
    (tmp_path / MINE).write_text(f"import time\nfrom pathlib import Path\n{source}")
    mark = "Partial result, from 2 of 4 runs (2 of 4 configurations)."
    tab = MonitoredPage(browser, PHONE)
    page = tab.page
    with serve_results(project.root.parent) as address, start_command(tmp_path, "run", "x.yaml", "-j", "1") as command:
        page.goto(address)
        expect(page.locator("main")).to_contain_text("No results yet")
        expect(page.locator("article")).to_contain_text("2 of 4 runs ended", timeout=5 * TIMEOUT_MS)
        page.get_by_role("link", name="x", exact=True).click()
        expect(page.locator(".headline")).to_contain_text(mark, timeout=TIMEOUT_MS)
        expect(page.locator(".headline")).to_contain_text("reaches 60% in 2 of the 2 configurations compared")
        expect(page.locator("#progress")).to_contain_text("2 of 4 runs ended")
        expect(page.locator("#progress")).to_be_in_viewport()
        expect(page.locator("article .running")).to_have_text("Running", timeout=TIMEOUT_MS)
        for state in ("1 running", "1 done"):
            page.locator("article", has_text=state).first.locator("h2 a").click()
            expect(page.locator(".running")).to_contain_text("Whole sweep: 2 of 4 runs ended")
            page.go_back()

        command.send_signal(signal.SIGINT)
        assert "Partial result, from 2 of 4 runs" in command.communicate(timeout=TIMEOUT)[0]
        expect(page.locator(".running")).to_have_count(0, timeout=TIMEOUT_MS)
        expect(page.locator(".headline")).to_contain_text(mark)
        expect(page.locator("#sweep .error")).to_contain_text("With rtt=", timeout=TIMEOUT_MS)
        page.goto(address)
        expect(page.locator("article")).to_contain_text(mark, timeout=TIMEOUT_MS)
        for count in ("2 done", "1 stopped", "1 not started"):
            expect(page.locator("article")).to_contain_text(count)
        assert tab.get_spare_width() >= 0 and tab.errors == []
        page.close()


def test_serves_an_empty_directory_and_says_when_it_has_stopped(browser: Browser, tmp_path: Path) -> None:
    page = MonitoredPage(browser, LAPTOP).page
    with start_command(tmp_path, "serve", "--port", "0") as command:
        assert command.stdout
        page.goto(command.stdout.readline().split()[0])
        expect(page.locator("main")).to_contain_text("No results yet")
        page.evaluate("refresh()")
        expect(page.locator("#offline")).to_be_hidden()
        assert not list(tmp_path.iterdir())
    expect(page.get_by_text("no longer updates")).to_be_in_viewport(timeout=TIMEOUT_MS)
    page.close()


def test_refresh_keeps_the_focus(browser: Browser, tmp_path: Path) -> None:
    FakeRun("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)]).write(tmp_path)
    with serve_results(tmp_path) as address:
        page = MonitoredPage(browser, LAPTOP).page
        controls = [
            ("", page.get_by_label("Compare demo")),
            ("", page.get_by_role("link", name="demo", exact=True)),
            ("", page.locator("[id^=runs] > summary")),
            ("demo/", page.get_by_role("region", name="Runs").get_by_role("button", name="Time to 80%")),
        ]
        for seed, (path, control) in enumerate(controls, 2):
            page.goto(address + path)
            control.focus()
            element = control.element_handle()
            FakeRun("ssgd", seed, [(10.0, 0.4), (50.0, 0.81)]).write(tmp_path)
            page.evaluate("refresh()")
            assert not element.evaluate("element => element.isConnected")
            expect(control).to_be_focused()
        page.close()
