"""Checks that find the caveats of a comparison, with one module per subject. Start with `registry.py`."""
