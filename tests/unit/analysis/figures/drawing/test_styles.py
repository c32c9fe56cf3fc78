"""Tests for the colours and line styles of algorithms."""

from testbed.analysis.figures.drawing.styles import BUILTIN_COLOURS, CUSTOM_COLOURS, assign_styles
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS


def test_builtin_algorithm_has_one_colour_in_any_company() -> None:
    together = assign_styles([*BUILTIN_COLOURS, "a_custom_one"])
    assert all(assign_styles([label])[label].colour == together[label].colour for label in BUILTIN_COLOURS)
    assert len({*BUILTIN_COLOURS.values(), *CUSTOM_COLOURS}) == len(BUILTIN_COLOURS) + len(CUSTOM_COLOURS)
    assert BUILTIN_COLOURS.keys() <= BUILTIN_ALGORITHMS.keys()


def test_only_lines_of_similar_colours_are_dashed() -> None:
    core = [name for name, row in BUILTIN_ALGORITHMS.items() if row.is_core]
    styles = assign_styles([*core, "mine", "fedavg (earlier)"])
    earlier = styles.pop("fedavg (earlier)")
    assert (earlier.colour, earlier.dash) == (styles["fedavg"].colour, "--")
    assert {style.dash for style in styles.values()} == {"-"}
    custom = assign_styles([f"a{index}" for index in range(14)])
    assert len({(style.colour, style.dash) for style in custom.values()}) == 14
