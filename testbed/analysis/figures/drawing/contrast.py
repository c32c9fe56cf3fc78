"""The shades in which a colour is legible on a light and on a dark page."""

import colorsys
from functools import cache

from matplotlib.colors import to_hex, to_rgb

BACKGROUNDS = {"light": "#fafafa", "dark": "#202020"}
"""The background with the least contrast in each colour scheme: `--card` in the report's shared.css."""
MIN_CONTRAST = 3.0
"""The contrast ratio that WCAG 2.1 requires of graphics (success criterion 1.4.11)."""


@cache
def adapt_colour(colour: str, scheme: str) -> str:
    """Return the nearest shade of a colour that has `MIN_CONTRAST`. On a dark page, black becomes white."""
    if scheme == "dark" and colour == "#000000":
        return "#ffffff"
    hue, lightness, saturation = colorsys.rgb_to_hls(*to_rgb(colour))
    while _compute_contrast(colour, BACKGROUNDS[scheme]) < MIN_CONTRAST:
        lightness += 0.01 if scheme == "dark" else -0.01
        colour = to_hex(colorsys.hls_to_rgb(hue, lightness, saturation))
    return colour


def _compute_contrast(colour: str, other: str) -> float:
    darker, lighter = sorted(map(_compute_luminance, (colour, other)))
    return (lighter + 0.05) / (darker + 0.05)


def _compute_luminance(colour: str) -> float:
    red, green, blue = (c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in to_rgb(colour))
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue
