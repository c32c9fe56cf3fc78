"""Execution of runs. Start with `scheduler.py`; `registry.py` selects the engine.

virtual/    emulation in a user-mode kernel, in virtual time
live/       emulation on the host's kernel, in real time (optional)
emulated/   the session and the supervision that these two share
mininet/    their network: hosts, links, qdiscs and switches
hosts/      the user's own machines (optional)
sim/        the simulator
programs/   unmodified distributed programs (optional)
images/     container images
estimates/  the time and memory that a run will need
"""
