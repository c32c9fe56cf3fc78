"""The page of a comparison in headless Chromium (Debian: `apt-get install chromium`), on a phone's width."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from html import unescape
from pathlib import Path
from typing import Any

import pytest

from testbed.analysis.report.build import write_page
from testbed.record import load_results
from tests.support.result_factory import three_against_three

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
pytestmark = pytest.mark.skipif(CHROMIUM is None, reason="no chromium on the path")

LISTEN = """<script>
  const faults = [];
  addEventListener("error", (event) => faults.push(event.message));
  addEventListener("securitypolicyviolation", (event) => faults.push(`refused: ${event.blockedURI}`));
  for (const kind of ["error", "warn"]) console[kind] = (...words) => faults.push(words.join(" "));
</script>"""
TRY = """<script>
  const shown = () => [...document.querySelectorAll(".chart")].flatMap((chart) => chart.data || [])
    .filter((trace) => trace.visible !== false && trace.legendgroup).map((trace) => trace.legendgroup);
  const seen = [];
  const explained = () => [...document.querySelectorAll("[data-of]")].filter((part) => !part.hidden).length;
  const button = document.querySelector("#legend button");
  const look = () => seen.push([...new Set(shown())].sort());
  const begin = () => {
    if (!document.querySelector(".chart .main-svg")) return setTimeout(begin, 50);
    look();
    const before = explained();
    button.click(); look();
    const after = explained();
    button.click(); look();
    button.dispatchEvent(new MouseEvent("dblclick")); look();
    const root = document.documentElement, cells = [...document.querySelectorAll(".numbers td")];
    setTimeout(() => parent.postMessage(JSON.stringify({
      faults, seen, button: button.dataset.algorithm, wide: root.scrollWidth, room: root.clientWidth,
      drawn: document.querySelectorAll(".chart .main-svg").length, explained: [before, after],
      table: Math.max(...cells.map((cell) => cell.getBoundingClientRect().right)),
      heading: getComputedStyle(cells[0], "::before").content,
    }), "*"), 500);
  };
  begin();
</script>"""
PHONE = """<pre id="said"></pre><iframe src="report.html" style="width: 360px; height: 800px; border: 0"></iframe>
<script>addEventListener("message", (event) => document.getElementById("said").append(event.data));</script>"""


@pytest.fixture
def said(tmp_path: Path) -> dict[str, Any]:
    """What the page did. It stands in a frame, because a window cannot be as narrow as a phone."""
    three_against_three(tmp_path)
    page = write_page(load_results(tmp_path, "demo"), tmp_path / "report.html")
    text = page.read_text("utf-8").replace("<style>", LISTEN + "<style>", 1)
    page.write_text(text.replace("</body>", TRY + "</body>"), encoding="utf-8")
    (tmp_path / "phone.html").write_text(PHONE)
    flags = [
        "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
        "--disable-component-update", "--disable-sync", f"--user-data-dir={tmp_path / 'profile'}",
        "--virtual-time-budget=20000", "--dump-dom",
    ]  # fmt: skip
    flags += ["--no-sandbox"] if os.geteuid() == 0 else []
    command = [str(CHROMIUM), *flags, (tmp_path / "phone.html").as_uri()]
    shown = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout
    found = re.search(r'<pre id="said">(.+?)</pre>', shown)
    assert found, "the page has not answered"
    answer: dict[str, Any] = json.loads(unescape(found[1]))
    return answer


def test_charts_are_drawn_switched_together_and_fit_a_phone(said: dict[str, Any]) -> None:
    assert said["faults"] == []
    assert said["drawn"] > 0
    assert said["button"] == "fedavg"  # the fastest comes first
    assert said["seen"] == [["fedavg", "ssgd"], ["ssgd"], ["fedavg", "ssgd"], ["fedavg"]]
    assert said["explained"] == [1, 0]  # only fedavg has records of its workers; they go with its curves
    assert said["wide"] <= said["room"] <= 360
    assert said["table"] <= 360 and said["heading"] == '"time to 80 % (s)"'  # nothing to scroll
