"""The browser that all tests share: Chromium, or Firefox if `TEST_BROWSER=firefox` (see docs/testing.md)."""

import os
import shutil
from functools import cache

import pytest
from playwright.sync_api import sync_playwright

PROGRAMS = {"chromium": ("chromium", "google-chrome"), "firefox": ("firefox", "firefox-esr")}


@pytest.fixture(scope="module")
def launch():
    """A function that returns a browser for pages in a colour scheme, which Firefox cannot set for a single page."""
    name = os.environ.get("TEST_BROWSER", "chromium")
    program = next(filter(None, map(shutil.which, PROGRAMS[name])), None)
    if program is None:
        pytest.skip(f"no {name} on the path")
    with sync_playwright() as playwright:

        @cache
        def start(scheme):
            if name == "chromium":
                return playwright.chromium.launch(executable_path=program, chromium_sandbox=os.geteuid() != 0)
            prefs = {"layout.css.prefers-color-scheme.content-override": ["dark", "light"].index(scheme)}
            return playwright.firefox.launch(channel="moz-firefox", executable_path=program, firefox_user_prefs=prefs)

        yield start


@pytest.fixture(scope="module")
def browser(launch):
    return launch("light")
