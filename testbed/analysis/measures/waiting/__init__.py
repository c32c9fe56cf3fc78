"""The time that workers spend waiting, and for whom. Start with `phases.py`."""
