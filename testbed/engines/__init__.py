"""Execution of runs. Start with `scheduler.py`; `registry.py` selects the engine.

virtual/   emulation in a user-mode kernel, in virtual time
live/      emulation on the host's kernel, in real time (optional)
emulated/  what these two share
hosts/     the user's own machines (optional)
sim/       the simulator
programs/  unmodified distributed programs (optional)
host/      processes, signals and temporary files on this machine
"""
