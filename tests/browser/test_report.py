"""Tests for the HTML report at phone width in headless Chromium (Debian: `apt-get install chromium`)."""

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

from testbed.analysis.report.build import write_report
from testbed.record import load_results
from tests.support.result_factory import write_demo_results

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
pytestmark = pytest.mark.skipif(CHROMIUM is None, reason="no chromium on the path")

ERROR_HOOKS = """<script>
  const errors = [];
  addEventListener("error", (event) => errors.push(event.message));
  addEventListener("securitypolicyviolation", (event) => errors.push(`blocked: ${event.blockedURI}`));
  for (const kind of ["error", "warn"]) console[kind] = (...args) => errors.push(args.join(" "));
</script>"""
PROBE_SCRIPT = """<script>
  const getVisible = () => [...document.querySelectorAll(".chart")].flatMap((chart) => chart.data || [])
    .filter((trace) => trace.visible !== false && trace.legendgroup).map((trace) => trace.legendgroup);
  const snapshots = [];
  const breakdowns = () => [...document.querySelectorAll("[data-label]")].filter((part) => !part.hidden).length;
  const button = document.querySelector("#legend button");
  const snapshot = () => snapshots.push([...new Set(getVisible())].sort());
  const probe = () => {
    if (!document.querySelector(".chart .main-svg")) return setTimeout(probe, 50);
    snapshot();
    const before = breakdowns();
    button.click(); snapshot();
    const after = breakdowns();
    button.click(); snapshot();
    button.dispatchEvent(new MouseEvent("dblclick")); snapshot();
    const root = document.documentElement, cells = [...document.querySelectorAll(".numbers td")];
    setTimeout(() => parent.postMessage(JSON.stringify({
      errors, snapshots, button: button.dataset.algorithm, width: root.scrollWidth, viewport: root.clientWidth,
      charts: document.querySelectorAll(".chart .main-svg").length, breakdowns: [before, after],
      table: Math.max(...cells.map((cell) => cell.getBoundingClientRect().right)),
      heading: getComputedStyle(cells[0], "::before").content,
    }), "*"), 500);
  };
  probe();
</script>"""
PHONE_FRAME = """<pre id="state"></pre>
<iframe src="report.html" style="width: 360px; height: 800px; border: 0"></iframe>
<script>addEventListener("message", (event) => document.getElementById("state").append(event.data));</script>"""


@pytest.fixture
def state(tmp_path: Path) -> dict[str, Any]:
    """State reported by the probe script. An iframe is used because a window cannot be as narrow as a phone."""
    write_demo_results(tmp_path)
    page = write_report(load_results(tmp_path, "demo"), tmp_path / "report.html")
    text = page.read_text("utf-8").replace("<style>", ERROR_HOOKS + "<style>", 1)
    page.write_text(text.replace("</body>", PROBE_SCRIPT + "</body>"), encoding="utf-8")
    (tmp_path / "phone.html").write_text(PHONE_FRAME)
    flags = [
        "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
        "--disable-component-update", "--disable-sync", f"--user-data-dir={tmp_path / 'profile'}",
        "--virtual-time-budget=20000", "--dump-dom",
    ]  # fmt: skip
    flags += ["--no-sandbox"] if os.geteuid() == 0 else []
    command = [str(CHROMIUM), *flags, (tmp_path / "phone.html").as_uri()]
    dom = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout
    match = re.search(r'<pre id="state">(.+?)</pre>', dom)
    assert match, "no response from the page"
    result: dict[str, Any] = json.loads(unescape(match[1]))
    return result


def test_charts_render_share_legend_and_fit_phone(state: dict[str, Any]) -> None:
    assert state["errors"] == []
    assert state["charts"] > 0
    assert state["button"] == "fedavg"  # the fastest comes first
    assert state["snapshots"] == [["fedavg", "ssgd"], ["ssgd"], ["fedavg", "ssgd"], ["fedavg"]]
    assert state["breakdowns"] == [1, 0]  # only fedavg has worker spans; its breakdown is hidden with its curves
    assert state["width"] <= state["viewport"] <= 360
    assert state["table"] <= 360 and state["heading"] == '"time to 80% (s)"'  # no horizontal scrolling
