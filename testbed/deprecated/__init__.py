"""Wrappers that keep old names working with their old arguments. Start with `compat.json`, their only user."""
