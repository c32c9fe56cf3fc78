"""Emulation on the host's kernel in real time, an optional part. Start with `engine.py`."""
