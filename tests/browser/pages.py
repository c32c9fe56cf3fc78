"""A browser page of a given width that records errors."""

from playwright.sync_api import Browser, Page

LAPTOP, PHONE = 1366, 390
TIMEOUT_MS = 60_000
"""Generous enough for a loaded machine."""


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
