"""Figures of a matrix of configurations. Start with `sweep.py`."""
