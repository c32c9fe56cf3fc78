"""Tests for the escaping of figure text, independent of the installed fonts."""

from matplotlib.figure import Figure

from testbed.analysis.figures.fonts import sanitise_figure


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
