"""Figures that a plain run does not draw, an optional part. Start with `render.py`, which lists them."""
