"""Tests for the dashboard's comparison of experiments in Chromium."""

import pytest
from playwright.sync_api import expect

from tests.browser.pages import LAPTOP, MonitoredPage
from tests.support.result_factory import FakeRun, write_demo_results
from tests.support.web_server import read_loaded, serve_results


@pytest.mark.exhaustive
def test_sweep_and_experiment_fit_a_laptop(browser, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    results = tmp_path / "results"
    write_demo_results(results)
    for rtt in (20, 50, 100, 200, 300, 400):
        for label in ("fedavg", "ssgd"):
            FakeRun(label, 1, [(10.0, 0.9)], experiment=f"sweep/rtt={rtt}-ms").write(results)
    with serve_results(results) as address:
        read_loaded(address)
        tab = MonitoredPage(browser, LAPTOP)
        page = tab.page
        page.goto(address)
        button = page.get_by_role("button", name="Compare selected")
        expect(button).to_be_disabled()
        for name in ("sweep", "demo"):
            page.get_by_label(f"Compare {name}").check()
        button.click()
        expect(page.locator("figure")).to_have_count(7)
        for name in ("Comparison", "Settings that differ"):
            expect(page.get_by_role("region", name=name)).to_have_attribute("data-layout", "plain")
        assert tab.get_spare_width() >= 0 and tab.errors == []
        page.close()
