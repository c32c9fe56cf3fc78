"""Wrappers that keep old names working with their old arguments. Only `compat.json` refers to them.

Start with `traits.py` for an example.
"""
