"""Names in scripts that matplotlib's own font lacks are told apart in figures, whatever fonts a machine has."""

from matplotlib.figure import Figure

from testbed.analysis.figures.fonts import make_legible


def test_letters_that_no_font_has_are_numbers() -> None:
    figure = Figure()
    private = figure.text(0, 0, "\ue123 and \ue124")  # for private use: no font has them
    known = figure.text(0, 0, "São Paulo, Łódź, Αθήνα")
    make_legible(figure)
    assert (private.get_text(), known.get_text()) == ("<E123> and <E124>", "São Paulo, Łódź, Αθήνα")


def test_a_name_with_dollars_is_no_formula() -> None:
    figure = Figure()
    name = figure.text(0, 0, "US$ and A$_")  # which would be a broken one
    make_legible(figure)
    make_legible(figure)
    assert name.get_text() == r"US\$ and A\$_"  # drawn without the strokes
    figure.draw_without_rendering()
