"""Tests for the escaping of figure text, independent of the installed fonts."""

import warnings
from pathlib import Path

import pytest
from matplotlib.figure import Figure

from testbed.analysis.figures.comparison import plot_time_to_accuracy
from testbed.analysis.figures.drawing.fonts import _report_missing_font, sanitise_figure
from testbed.record import load_results
from tests.support.result_factory import FakeRun


def test_replaces_missing_glyphs_with_code_points() -> None:
    figure = Figure()
    private = figure.text(0, 0, "\ue123 and \ue124")  # private-use characters have no glyphs
    known = figure.text(0, 0, "São Paulo, Łódź, Αθήνα")
    sanitise_figure(figure)
    assert (private.get_text(), known.get_text()) == ("<E123> and <E124>", "São Paulo, Łódź, Αθήνα")


def test_escapes_dollar_signs_once() -> None:
    figure = Figure()
    name = figure.text(0, 0, "US$ and A$_")  # invalid as mathtext
    sanitise_figure(figure)
    sanitise_figure(figure)
    assert name.get_text() == r"US\$ and A\$_"  # the backslashes are not rendered
    figure.draw_without_rendering()


def test_missing_font_is_reported_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    _report_missing_font.cache_clear()
    FakeRun("\U00017000\U00017001", 1, [(10.0, 0.9)]).write(tmp_path)  # Tangut, which no fallback font has
    with warnings.catch_warnings(action="error", category=UserWarning):
        plot_time_to_accuracy(load_results(tmp_path, "demo")).draw_without_rendering()
    assert ["figures show code points" in message for message in caplog.messages] == [True]
