"""Whether a stored run counts. Start with `staleness.py`, and then `selection.py`."""
