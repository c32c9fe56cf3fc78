"""Tests for the HTML report in Chromium, at laptop and phone widths."""

from itertools import combinations
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

import testbed as tb
from testbed.analysis.report.build import write_report, write_sweep_report
from testbed.record import load_results
from testbed.runner.reporting.stored_runs import compare_directory
from tests.browser.pages import LAPTOP, PHONE, MonitoredPage
from tests.support.cli import call_without_report
from tests.support.result_factory import FakeRun, write_demo_results


@pytest.fixture(scope="module")
def report(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("results")
    write_demo_results(directory)
    return write_report(load_results(directory, "demo"), directory / "report.html")


def open_report(browser: Browser, path: Path, width: int) -> MonitoredPage:
    """Open a report, and check that its first screen has the headline and the whole chart."""
    tab = MonitoredPage(browser, width)
    tab.page.goto(path.as_uri())
    expect(tab.page.locator(".chart .main-svg").first).to_be_in_viewport(ratio=1, timeout=60_000)
    expect(tab.page.locator("h1")).to_be_in_viewport(ratio=1)
    assert tab.get_spare_width() >= 0
    return tab


def list_visible(page: Page) -> list[str]:
    """Return the algorithms that any chart shows."""
    labels = page.evaluate("""() => [...document.querySelectorAll("figure:not([hidden]) .chart")]
        .flatMap((chart) => chart.data || [])
        .filter((trace) => trace.visible !== false && trace.legendgroup).map((trace) => trace.legendgroup)""")
    return sorted(set(labels))


@pytest.mark.parametrize("width", [LAPTOP, PHONE])
def test_opens_with_the_answer_and_has_navigation(browser: Browser, report: Path, width: int) -> None:
    tab = open_report(browser, report, width)
    page = tab.page
    expect(page.locator("#score-time").get_by_text("target 80%")).to_be_visible()
    expect(page.locator("header").get_by_text("mlp on mnist")).to_be_in_viewport()
    expect(page.get_by_role("heading", name="Costs")).to_be_visible()
    table = page.get_by_role("region", name="Comparison")
    assert table.evaluate("region => region.scrollWidth <= region.clientWidth")
    assert table.locator("td").first.get_attribute("data-heading") == ("Time to 80%" if width == PHONE else None)
    expect(table.locator("thead")).to_be_visible(visible=width != PHONE)
    expect(page.get_by_text("add tune: {trials: 12}")).to_be_visible()
    expect(page.locator(".settings")).to_be_hidden()
    page.get_by_role("link", name="Setup").click()
    page.locator("summary", has_text="Setup").click()
    expect(page.locator(".settings")).to_be_in_viewport()
    assert tab.get_spare_width() >= 0
    page.get_by_role("link", name="Results").click()
    expect(page.locator("h1")).to_be_in_viewport(ratio=1)
    assert tab.errors == []


@pytest.mark.exhaustive
def test_charts_share_the_legend(browser: Browser, report: Path) -> None:
    tab = open_report(browser, report, PHONE)
    page, button = tab.page, tab.page.locator("#legend button").first
    assert button.inner_text() == "FedAvg"  # the fastest comes first
    assert list_visible(page) == ["fedavg", "ssgd"]
    expect(page.locator("[data-label]")).to_be_visible()  # only FedAvg has worker spans
    button.click()
    assert list_visible(page) == ["ssgd"]
    expect(page.locator("#phases-0")).to_be_hidden()
    expect(page.locator("[data-label]")).to_be_hidden()
    button.click()
    assert list_visible(page) == ["fedavg", "ssgd"]
    expect(page.locator("#phases-0").get_by_text("w0")).to_be_visible()
    button.dblclick()
    assert list_visible(page) == ["fedavg"]
    button.dblclick()
    assert list_visible(page) == ["fedavg", "ssgd"] and tab.errors == []


@pytest.mark.exhaustive
def test_labels_on_a_phone_are_large_and_apart(browser: Browser, tmp_path: Path) -> None:
    links = [
        {"bandwidth": f"{rate} Mbit/s", "rtt": f"{rtt} ms"} for rate, rtt in ((100, 20), (50, 40), (20, 80), (10, 120))
    ]
    experiment = {
        "name": "x",
        "network": {"preset": "star", "workers": 4, "links": links},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1, "partition": {"classes": 3}},
        "compute": {"step": "40 ms"},
        "algorithms": ["nbsync", "fedavg"],
        "horizon": {"time": "4 s", "evaluate_every": "1 s", "target": "60%"},
    }
    results = call_without_report(tb.run, experiment, engine="sim", results=tmp_path, jobs=1, progress=False)
    page = open_report(browser, write_report(results.records, tmp_path / "report.html"), PHONE).page
    expect(page.locator("#mechanism").get_by_text("computing").first).to_have_css("font-size", "12px")
    for selector in (".map > span", "#classes text", "#overlap-0 text"):
        boxes = page.locator(selector).evaluate_all("items => items.map((item) => item.getBoundingClientRect())")
        assert len(boxes) > 5
        for a, b in combinations(boxes, 2):
            gaps = a["left"] - b["right"], b["left"] - a["right"], a["top"] - b["bottom"], b["top"] - a["bottom"]
            assert max(gaps) > -1, (selector, a, b)


@pytest.mark.parametrize("width", [pytest.param(LAPTOP, marks=pytest.mark.exhaustive), PHONE])
def test_sweep_opens_with_its_chart_and_sorts_misses_last(browser: Browser, tmp_path: Path, width: int) -> None:
    for workers, time in ((2, 200.0), (4, 100.0), (16, 9.0)):  # the horizon is 120 s
        FakeRun("fedavg", 1, [(5.0, 0.4), (time, 0.9)], experiment=f"workers={workers}").write(tmp_path)
    sweep = compare_directory(tmp_path)
    path = write_sweep_report(sweep.sweep, [item for _, item in sweep.comparisons], tmp_path / "report.html")
    tab = open_report(browser, path, width)
    table = tab.page.get_by_role("region", name="All results")
    assert table.locator("tbody th").all_inner_texts() == ["2", "4", "16"]
    table.get_by_role("button", name="Time to 80%").click()
    assert table.locator("td:nth-child(3)").all_inner_texts() == ["9 s", "100 s", "> 120 s"]
    assert tab.errors == []
