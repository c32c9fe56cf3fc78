"""Execution of unmodified distributed programs on emulated hosts, an optional part.

Start with `engine.py` on the host, or with `session.py` in the guest. `hooks/` is loaded into the programs themselves.
"""
