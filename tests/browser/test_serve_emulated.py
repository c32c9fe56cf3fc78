"""The dashboard of an emulated experiment. `test_serve.py` replaces the cache, which holds the guest kernel."""

from pathlib import Path

from playwright.sync_api import Browser, expect

from tests.browser.pages import LAPTOP, TIMEOUT_MS, MonitoredPage
from tests.support.cli import run_without_report
from tests.support.edited_project import Project
from tests.support.web_server import serve_results
from tests.virtual.conftest import kernel as kernel  # noqa: PLC0414 (a fixture)


def test_shows_an_emulated_experiment_as_complete(browser: Browser, tmp_path: Path, kernel: Path) -> None:
    project = Project(tmp_path, engine="virtual")
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr
    with serve_results(project.root.parent) as address:
        tab = MonitoredPage(browser, LAPTOP)
        page = tab.page
        for path in ("", "x/", "x/ssgd/", "x/ssgd/seed=1/"):
            page.goto(address + path)
            expect(page.locator("main")).to_contain_text("60%", timeout=TIMEOUT_MS)
            expect(page.locator("figure").first.locator("path.curve")).to_have_count(1 if "ssgd" in path else 2)
            for text in ("Partial", "Not shown", "not started", "Simulated"):
                expect(page.locator("main")).not_to_contain_text(text)
        expect(page.locator(".headline")).to_contain_text("SSGD reaches 60% in")
        assert tab.errors == []
        page.close()
