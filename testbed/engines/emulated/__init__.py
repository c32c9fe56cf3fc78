"""What the virtual and live engines share.

Start with `session.py`, the run inside the emulated network, or with `engine.py`, its supervision from outside.
"""
